/** The client as a process whose reader has left, against the real API on a store in memory. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { listen } from '../../../src/api/index.ts';
import { runContainer } from '../../../src/api/testing/container.ts';
import { TestApi } from '../../../src/api/testing/fake-node.ts';
import { allCommands, commandTree } from '../../../src/cli/command-tree.ts';
import { chooseReaction, commandsByOutput } from '../../../src/cli/output/closed-pipe.ts';

const main = fileURLToPath(new URL('../../../src/cli/main.ts', import.meta.url));
let folder: string;
let api: TestApi;

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'tsc-pipe-'));
  api = await TestApi.make();
  await runContainer(api);
  await listen(api.app, join(folder, 'api.sock'));
});
afterAll(async () => {
  await api.app.close();
  rmSync(folder, { recursive: true });
});

/** Runs `tscluster LINE | READER`. The command starts only when the reader has closed the pipe. */
async function runPiped(line: string) {
  const script = `{ read go; "$@" ${line}; echo $? >&3; } | { exec <&-; echo closed; }`;
  const client = [process.execPath, '-C', 'source', main, '-H', `unix://${folder}/api.sock`];
  const shell = spawn('sh', ['-c', script, 'sh', ...client], { stdio: ['pipe', 'pipe', 'pipe', 'pipe'] });
  await once(shell.stdout, 'data');
  shell.stdin.end('\n');
  const [code, stderr] = await Promise.all([text(shell.stdio[3]), text(shell.stderr)]);
  return { code: Number.parseInt(code, 10), stderr };
}

/** Writes a file of four services, whose image gets a warning on stderr. */
function writeStack(version: number): string {
  const service = { image: 'unknown.test/app', environment: { V: String(version) } };
  const file = join(folder, `${version}.json`);
  writeFileSync(file, JSON.stringify({ services: { a: service, b: service, c: service, d: service } }));
  return file;
}

function listVersions(stack: string) {
  return [...api.node.store.view.list('service')]
    .filter(({ spec }) => spec.Name.startsWith(`${stack}_`))
    .flatMap(({ spec }) => spec.TaskTemplate.ContainerSpec.Env);
}

test('every command has exactly one kind of output', async () => {
  const names = allCommands(await commandTree())
    .filter(({ commands }) => commands.length === 0)
    .map(({ path }) => path.slice(1).join(' '));
  expect(Object.values(commandsByOutput).flat().sort()).toEqual(names.sort());
});

test('a deploy writes every service, with both streams closed', async () => {
  expect((await runPiped(`stack deploy -d -c ${writeStack(1)} both 2>&1`)).code).toBe(0);
  expect(listVersions('both')).toEqual(['V=1', 'V=1', 'V=1', 'V=1']);
});

test('a deploy waits, and exits with its own verdict', async () => {
  const { code, stderr } = await runPiped(`stack deploy --wait --timeout 1ms -c ${writeStack(2)} waits`);
  expect([code, listVersions('waits')]).toEqual([1, ['V=2', 'V=2', 'V=2', 'V=2']]);
  expect(stderr).toContain('not done within the timeout');
});

test.runIf(existsSync('/dev/full'))('a deploy whose output fills a disk finishes, and then fails', async () => {
  const { code, stderr } = await runPiped(`stack deploy -d -c ${writeStack(3)} full >/dev/full`);
  expect([code, listVersions('full')]).toEqual([1, ['V=3', 'V=3', 'V=3', 'V=3']]);
  expect(stderr.match(/the output is incomplete: ENOSPC/g)).toHaveLength(1);
});

test.each([
  ["exec web sh -c 'echo out; exit 7'", 141, ''],
  ["exec web sh -c 'echo err >&2; exit 7' 2>&1", 141, ''],
  ["exec web sh -c 'exit 7'", 7, ''],
  ['service ls', 0, ''],
  ['port-forward web 0:80', 0, ''],
  ['logs nope 2>&1', 1, ''],
  ['backup -', 1, 'Error: the output is incomplete: its reader has closed the pipe\n'],
])('"%s" exits with %i', async (line, code, said) => {
  const result = await runPiped(line);
  expect([result.code, result.stderr.slice(0, said.length || undefined)]).toEqual([code, said]);
});

test('a closed stderr ends a log, but not a list or an archive, whose stdout may be a file', () => {
  const reactions = ['log', 'list', 'data'].map((kind) => chooseReaction(kind, 'stderr', true));
  expect(reactions).toEqual([{ exitsWith: 0 }, 'drop', 'drop']);
});
