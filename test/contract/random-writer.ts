import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { acl } from './attribute.ts';

/** Starts `random-writer.pl` in a folder. The result gives it a command, and waits until it obeys. */
export function startRandomWriter(cwd: string, seed: number): (command: 'run' | 'pause') => Promise<void> {
  const args = [join(import.meta.dirname, 'random-writer.pl'), String(seed), process.arch, acl];
  const child = spawn('perl', args, { cwd, stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(child, 'exit');
  onTestFinished(async () => void (child.kill(), await ended));
  return async (command) => {
    child.stdin.write(`${command}\n`);
    await Promise.race([once(child.stdout, 'data'), ended.then(() => Promise.reject(new Error('the writer died')))]);
  };
}
