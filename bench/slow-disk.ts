/** Gives a host a disk of its own on which each flush takes 5 ms, as on a cheap virtual machine. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Host, must } from '../test/e2e/hosts.ts';

const flushMs = 5;

/** Why this machine cannot have such disks, or undefined when it can. */
export function slowDiskObstacle(): string | undefined {
  const missing = ['/dev/fuse', '/dev/loop-control'].find((path) => !existsSync(path));
  return missing === undefined ? undefined : `${missing} does not exist`;
}

/** Takes effect with the next flush. */
export function setFlushTime(host: Host, ms = flushMs): void {
  writeFileSync(join(host.dir, 'disk.ms'), `${ms}`);
}

/** Mounts ext4 on the host's data directory. `Hosts.down` ends the process and both mounts. */
export async function mountSlowDisk(host: Host): Promise<void> {
  const [image, data] = [join(host.dir, 'disk'), join(host.dir, 'data')];
  mkdirSync(data, { recursive: true });
  writeFileSync(image, '');
  setFlushTime(host);
  const program = fileURLToPath(new URL('slow-file.mjs', import.meta.url));
  const server = spawn(process.execPath, [program, image], { stdio: ['ignore', 'pipe', 'inherit'] });
  await once(server.stdout, 'readable');
  await must('mkfs.ext4', ['-q', '-b', '4096', '-E', 'lazy_itable_init=0', image]);
  await must('mount', ['-o', 'loop', image, data]);
}
