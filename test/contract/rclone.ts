import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { until } from '../e2e/hosts.ts';

/** Starts rclone as a volume plugin with its files in `directory`. The result stops it. */
export async function startRclone(directory: string, socket: string): Promise<() => Promise<void>> {
  mkdirSync(dirname(socket), { recursive: true });
  rmSync(socket, { force: true }); // that of a killed run
  const own = ['base-dir', 'cache-dir', 'config'].map((flag) => `--${flag}=${join(directory, flag)}`);
  const child = spawn('rclone', ['serve', 'docker', `--socket-addr=${socket}`, '--no-spec', ...own], {
    stdio: 'ignore',
  });
  const exited = once(child, 'exit');
  await until('rclone listens', async () => existsSync(socket) || undefined);
  return async () => {
    child.kill();
    await exited;
    rmSync(socket, { force: true });
  };
}
