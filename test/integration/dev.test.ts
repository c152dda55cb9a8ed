/**
 * `tscluster dev` as a user has it: a process, the command line, a stack file, a node that fails.
 */
import { once } from 'node:events';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { nodeTable, running } from '../e2e/cluster.ts';
import { DevHosts } from '../e2e/dev.ts';
import { projectDir, until } from '../e2e/hosts.ts';

let dev: DevHosts | undefined;

afterEach(() => dev?.down('SIGKILL'));

test('a stack runs on it, outlives a node, and nothing is left in the end', async () => {
  dev = await DevHosts.up(4);
  const [first] = dev.hosts;
  if (first === undefined) throw new Error('no node');
  expect(dev.introduction).toContain('no image runs');
  expect((await nodeTable(first)).map(({ manager }) => manager)).toEqual(['Leader', 'Reachable', 'Reachable', '']);
  await first.ok(['stack', 'deploy', '-c', join(projectDir, 'stacks/hello.yml'), 'hello']);
  const runs = () => running(first, 'hello_ticker');
  const before = await until('both tickers', async () => ((await runs()).length === 2 ? runs() : undefined));
  expect(await first.ok(['exec', 'hello_ticker', 'echo', 'hi'])).toBe('hi\n');
  expect(await first.ok(['service', 'run', '-i', '--entrypoint', 'cat', 'hello_ticker'], 'hi')).toBe('hi');
  expect(await first.ok(['stats', '--no-stream', 'hello_ticker.2'])).toContain('hello_ticker.2.');
  const lost = before.find(({ node }) => node !== 'n1')?.node ?? '';
  expect(await first.ok(['dev', 'stop', lost])).toContain(`${lost} has lost its power`);
  await until('its task on another node', async () => {
    const tasks = await runs();
    return tasks.length === 2 && tasks.every(({ node }) => node !== lost) ? true : undefined;
  });
  expect(await first.ok(['dev', 'start', lost])).toBe(`${lost} is back\n`);
  const addresses = /TSCLUSTER_HOST=(\S+)/.exec(dev.introduction)?.[1] ?? '';
  await first.ok(['dev', 'stop', 'n1']);
  expect(await first.ok(['-H', addresses, 'service', 'ls'])).toContain('hello_ticker');
  const again = await first.cli(['dev']);
  expect(again).toMatchObject({ code: 1, stderr: expect.stringContaining('your dev cluster runs already') });
  dev.process.kill('SIGINT');
  expect(await once(dev.process, 'exit')).toEqual([0, null]);
  expect(await readdir(dev.dir)).toEqual([]);
});

test('what a killed one left is no obstacle; what cannot be done is said', async () => {
  dev = await DevHosts.up(1);
  const [first] = dev.hosts;
  const unknown = 'Error: there is no node "n7"; the nodes are n1\n';
  expect(await first?.cli(['dev', 'stop', 'n7'])).toMatchObject({ code: 1, stderr: unknown });
  dev.process.kill('SIGKILL');
  await once(dev.process, 'exit');
  const none = 'Error: no dev cluster runs here: start one with: tscluster dev\n';
  expect(await first?.cli(['dev', 'cut', 'n1'])).toMatchObject({ code: 1, stderr: none });
  dev = await DevHosts.up(1, dev.dir);
  expect(dev.introduction).toContain('A cluster of 1 node runs');
});
