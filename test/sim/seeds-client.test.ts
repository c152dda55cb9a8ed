import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { isAll } from '../support/tier.ts';
import { firstSeeds, play } from './seeds.ts';

const newCount = 1_000;

test.each(firstSeeds(40, false))('three managers and five agents survive every fault (seed %i)', async (seed) => {
  expect((await play(seed)).failure).toBeUndefined();
});

if (isAll)
  test(`${newCount} new seeds, with and without an operator, pass`, { timeout: 4 * 3_600_000 }, async ({ signal }) => {
    const commit = execFileSync('git', ['rev-parse', 'HEAD'], { encoding: 'utf8' });
    const first = newCount * (1 + Number.parseInt(commit.slice(0, 6), 16));
    const range = `${first}..${first + newCount - 1}`;
    process.stdout.write(`the seeds of this commit: npm run sim -- --seeds ${range}\n`);
    const main = fileURLToPath(new URL('main.ts', import.meta.url));
    const args = ['-C', 'source', '--import', 'tsx', main, '--seeds', range];
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'], signal });
    const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'exit')]);
    process.stdout.write(output);
    const lines = output.split('\n').filter((line) => line !== '' && !line.includes('poor advice ['));
    expect([lines, code]).toEqual([[expect.stringContaining(`${newCount} of ${newCount} seeds passed`)], 0]);
  });
