import { execFile, spawnSync } from 'node:child_process';
import { getPriority } from 'node:os';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

/** Prints the nice value of each thread. */
const program = `
import { readdirSync } from 'node:fs';
import { getPriority } from 'node:os';
import { favourCommits } from ${JSON.stringify(new URL('./priority.ts', import.meta.url).href)};
await favourCommits();
console.log(JSON.stringify(readdirSync('/proc/self/task').map((id) => getPriority(Number(id)))));
`;

const usual = getPriority();
/** It takes CAP_SYS_NICE. */
const mayFavour = Number(spawnSync('nice', ['-n', '-10', 'nice'], { encoding: 'utf8' }).stdout) === usual - 10;

test.runIf(mayFavour)('only the event loop and the thread pool are favoured', async () => {
  const args = ['--import', 'tsx', '--input-type=module', '-e', program];
  const env = { ...process.env, UV_THREADPOOL_SIZE: '1' };
  const { stdout } = await promisify(execFile)(process.execPath, args, { env });
  const [main, ...others] = JSON.parse(stdout) as number[];
  expect([main, others.filter((nice) => nice !== usual)]).toEqual([usual - 10, [usual - 10]]);
});
