import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { onTestFinished } from 'vitest';

/** Keeps the file mapped. The result writes three letters into its first page. */
export function mapped(path: string): (letters: string) => Promise<unknown> {
  const [mmap, read] = process.arch === 'x64' ? [9, 0] : [222, 63];
  const script = `open F, '+<', shift or die; $| = 1; $page = syscall ${mmap}, 0, 4096, 3, 1, fileno F, 0;
    print 'done' while syscall(${read}, 0, $page, 3) == 3`;
  const child = spawn('perl', ['-e', script, path]);
  onTestFinished(async () => void (await once(child.stdin.end() && child, 'exit')));
  return (letters) => (child.stdin.write(letters), once(child.stdout, 'data'));
}
