/** The first example of these pages prints what the page shows, on `tscluster dev`. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { beCalm } from '../../e2e/cluster.ts';
import { DevHosts } from '../../e2e/dev.ts';
import { blocksIn } from '../../e2e/guide.ts';
import { execute, projectDir } from '../../e2e/hosts.ts';
import { commandsOf, missingLines } from '../../support/markdown.ts';

let dev: DevHosts;
let project: string;

beforeAll(async () => {
  dev = await DevHosts.up(3);
  await dev.hosts[0].ok(beCalm);
  project = join(dev.dir, 'project');
  mkdirSync(project);
  writeFileSync(join(project, 'nginx.conf'), 'events {}\n');
  writeFileSync(join(project, 'db.env'), 'POSTGRES_PASSWORD=word\n');
});
afterAll(() => dev?.down('SIGKILL'));

/** Returns the output, with the nodes named as in the manual. */
async function run(line: string): Promise<string> {
  const env = { PATH: `${projectDir}/bin:${process.env['PATH']}`, TSCLUSTER_HOST: `unix://${dev.hosts[0].socket}` };
  const { code, stdout, stderr } = await execute('sh', ['-c', `cd "$0"\n${line}`, project], { env });
  expect(code, stderr).toBe(Number(/# exits with (\d+)/.exec(line)?.[1] ?? 0));
  return (stdout + stderr).replace(/\bn(\d)\b/g, 'host$1');
}

test.each(['from-compose', 'schedules', 'volumes'])('%s shows real output', async (page) => {
  const blocks = blocksIn(`docs/${page}.md`);
  const end = blocks.findIndex(({ kind }) => kind === 'text');
  const example = blocks.slice(0, end);
  for (const { kind, text } of example) {
    if (kind === 'yaml') writeFileSync(join(project, /^# (\S+)/.exec(text)?.[1] ?? ''), text);
  }
  const lines = example.flatMap(commandsOf).map(({ line }) => line);
  const last = lines.pop() ?? expect.fail('the example has no command');
  for (const line of lines) await run(line);
  // The last command only reads, so a reader can repeat it until the cluster has caught up.
  await expect.poll(async () => missingLines(blocks[end].text, await run(last))).toEqual([]);
});
