/** Against the real API, with a container in memory. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { listen } from '../../api/index.ts';
import { runContainer } from '../../api/testing/container.ts';
import { TestApi } from '../../api/testing/fake-node.ts';
import { parseDetachKeys, untilDetached } from '../../lib/detach-keys.ts';
import type { World } from '../context.ts';
import { runCommand } from '../testing/fake-daemon.ts';

let folder: string;
let api: TestApi;
const run = (line: readonly string[], world: Partial<World> & { readonly stdin?: string } = {}) =>
  runCommand(line, { env: { TSCLUSTER_HOST: `unix://${join(folder, 'api.sock')}`, KNOWN: 'here' }, ...world });

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cli-exec-'));
  api = await TestApi.make();
  await runContainer(api);
  await listen(api.app, join(folder, 'api.sock'));
});
afterEach(async () => {
  await api.app.close();
  await rm(folder, { recursive: true });
});

test('exec keeps output and errors apart, and ends with the code of the command', async () => {
  expect(await run(['exec', 'web', 'sh', '-c', 'echo out; echo err >&2; exit 3'])).toEqual({
    stdout: 'out\n',
    stderr: 'err\n',
    code: 3,
  });
  expect(await run(['exec', '-i', 'web.1', 'cat'], { stdin: 'from here' })).toMatchObject({
    stdout: 'from here',
    code: 0,
  });
  expect(await run(['exec', '-d', 'web', 'true'])).toEqual({ stdout: '', stderr: '', code: 0 });
});

test('exec says what is wrong', async () => {
  expect(await run(['exec', '-it', 'web', 'sh'])).toMatchObject({ stderr: 'the input device is not a TTY\n', code: 1 });
  const missing = await run(['exec', 'nope', 'true']);
  expect(missing).toMatchObject({ stderr: 'Error response from daemon: No such container: nope\n', code: 1 });
  expect(await run(['exec', 'web', 'nope'])).toMatchObject({ stdout: expect.stringContaining('not found'), code: 126 });
});

test('the detach keys leave a terminal as it was, and the command running', async () => {
  const states: string[] = [];
  const terminal: World['terminal'] = {
    isTTY: true,
    read: async function* () {
      yield Buffer.from('ls\x10\x11');
    },
    setRaw() {
      states.push('raw');
      return () => states.push('restored');
    },
    fullScreen: () => () => {},
    size: () => ({ width: 80, height: 24 }),
    onResize: () => () => {},
  };
  const left = await run(['exec', '-it', 'web', 'cat'], { terminal });
  expect([left.stderr, left.code, states]).toEqual(['read escape sequence\n', 1, ['raw', 'restored']]);
});

test.each([
  ['ab', 'ab', false],
  ['a\x10b', 'a\x10b', false],
  ['a\x10\x10\x11b', 'a\x10', true],
  ['\x10|\x11', '', true],
  ['\x10|x', '\x10x', false],
])('of the keys %j a program gets %j', async (typed, passed, isDetached) => {
  let left = false;
  const keys = async function* () {
    for (const chunk of typed.split('|')) yield Buffer.from(chunk);
  };
  const detach = () => {
    left = true;
  };
  let got = '';
  for await (const bytes of untilDetached(keys(), parseDetachKeys('ctrl-p,ctrl-q'), detach)) got += String(bytes);
  expect([got, left]).toEqual([passed, isDetached]);
});

test('exec waits for a slow reader instead of buffering the output', async () => {
  const waiting: number[] = [];
  const stdout = new Writable({
    highWaterMark: 1,
    write(chunk: Buffer, _encoding, done) {
      setImmediate(() => {
        waiting.push(stdout.writableLength - chunk.length);
        done();
      });
    },
  });
  await run(['exec', 'web', 'sh', '-c', 'echo a; echo b; echo c'], { stdout });
  expect(waiting).toEqual([0, 0, 0]);
});
