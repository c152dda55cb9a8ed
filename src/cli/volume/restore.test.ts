import { afterEach, beforeEach, expect, test } from 'vitest';
import { FakeDaemon, fail } from '../testing/fake-daemon.ts';

const job = { IsOver: true, Lines: [], Warnings: [], Failures: [], Services: [] };
const Refusal = 'node n1 has the files of volume "data".';

let daemon: FakeDaemon;
beforeEach(async () => {
  daemon = await FakeDaemon.start();
  daemon.on('POST', /backups\/restore$/, ({ query }) => ({ ID: query['force'] ? 'forced' : 'asked' }));
  daemon.on('GET', /jobs\/asked$/, () => ({ ...job, Refusal }));
  daemon.on('GET', /jobs\/forced$/, () => ({ ...job, Lines: ['restored data on node n1'] }));
});
afterEach(() => daemon.stop());

const forced = () => daemon.posts().map(({ query }) => 'force' in query);

async function atTerminal(answer: string, ...args: string[]) {
  let shown = '';
  const screen = { isTTY: true, write: (text) => void (shown += text) };
  async function* read() {
    if (answer !== '') yield Buffer.from(answer);
  }
  const terminal = { isTTY: true, read, size: () => undefined };
  const { code } = await daemon.run(['volume', 'restore', '-d', ...args], { stdout: screen, stderr: screen, terminal });
  return { code, shown };
}

test('a terminal is asked before live files are replaced, and yes repeats the same request with force', async () => {
  const { code, shown } = await atTerminal('y\n', 'data', '--at', 'abc', '--node', 'n2');
  expect([code, shown]).toEqual([0, expect.stringMatching(/WARNING: node n1 has.*Restore data\? \[y\/N\].*restored/s)]);
  const [first, second] = daemon.posts().map(({ query }) => query);
  expect(first).toEqual({ volume: 'data', at: 'abc', node: 'n2' });
  expect(second).toEqual({ ...first, force: expect.any(String) });
});

test.each(['n\n', '\n', 'yesterday\n', ''])('the answer %j restores nothing', async (answer) => {
  expect(await atTerminal(answer, 'data')).toEqual({ code: 1, shown: expect.stringContaining('Nothing was restored') });
  expect(forced()).toEqual([false]);
});

test('a script is not asked, whatever its input says, and needs --force', async () => {
  const refused = await daemon.run(['volume', 'restore', 'data'], { stdin: 'y\n' });
  expect(refused).toMatchObject({ code: 1, stderr: `Error: ${Refusal} To do that, add --force.\n` });
  expect(await daemon.run(['volume', 'restore', '-df', 'data'])).toMatchObject({ code: 0, stderr: '' });
  expect(forced()).toEqual([false, true]);
});

test('--all never replaces files', async () => {
  expect((await atTerminal('y\n', '--all')).code).toBe(1);
  expect((await atTerminal('y\n', '--all', '--force')).shown).toContain('takes no --force');
  expect(forced()).toEqual([false]);
});

test.each([
  ['has failed', { ...job, Lines: ['restored log'], Failures: ['cannot restore data'] }, 'cannot restore data'],
  ['has lost its leader', fail(404, 'the leader has changed'), 'has changed\nA volume whose restore had begun'],
])('a restore that %s fails the command', async (_, reply, why) => {
  daemon.on('GET', /jobs\/asked$/, () => reply);
  expect(await daemon.run(['volume', 'restore', '--all'])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(why),
  });
});

test.each([
  ['paused', true],
  ['completed', false],
])('before it waits for a service whose update is %s, it says that the restore is done: %s', async (State, isSaid) => {
  daemon.on('GET', /jobs\/forced$/, () => ({ ...job, Services: ['db'] }));
  daemon.on('GET', /services\/db$/, () => ({ Spec: { Labels: {} }, ServiceStatus: {}, UpdateStatus: { State } }));
  daemon.on('GET', /tasks$/, () => fail(400, 'the wait has begun'));
  const { stderr } = await daemon.run(['volume', 'restore', '-f', 'data']);
  expect(stderr).toContain('the wait has begun');
  expect(stderr.startsWith('The restore is complete. The update of db had stalled')).toBe(isSaid);
});
