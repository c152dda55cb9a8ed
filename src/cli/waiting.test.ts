import { once } from 'node:events';
import { expect, onTestFinished, test } from 'vitest';
import { createClient } from '../client/index.ts';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { Outcome } from './service/wait/outcome.ts';
import { FakeDaemon, fail } from './testing/fake-daemon.ts';
import { timeLimit, waitUntil } from './waiting.ts';

const election = fail(503, 'no leader');
const inTurn =
  (...replies: unknown[]) =>
  () =>
    replies.shift();

async function started() {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  return daemon;
}

test.each([
  [{ Done: 1 }, 0, 'Moved 1 task.'],
  [{ Done: 0, Err: 'no room' }, 1, 'stopped after 0 of 1 moves: no room'],
])('rebalance outlasts an election, and reports %j', async (end, code, text) => {
  const run = { Number: 1, Moves: [{ Name: 'web.1', From: 'n1', To: 'n2' }] };
  const result = await (await started())
    .on('POST', '/tscluster/rebalance', () => ({ ...run, Skipped: [] }))
    .on('GET', '/tscluster/rebalance', inTurn({ Number: 0, Moves: [], Done: 0 }, election, { ...run, ...end }))
    .run(['rebalance']);
  expect([result.code, result.stdout + result.stderr]).toEqual([code, expect.stringContaining(text)]);
});

test('the run of a scheduled job outlasts an election, and gives its exit code', async () => {
  const job = {
    ID: 'id',
    Spec: { Name: 'job' },
    Schedule: { Runs: [{ Iteration: 1, Outcome: 'failed', ExitCode: 3 }] },
  };
  const result = await (await started())
    .on('GET', /^\/services\//, inTurn(job, election, job))
    .on('GET', '/tasks', () => [])
    .on('POST', '/tscluster/services/id/runs', () => ({ Iteration: 1 }))
    .run(['service', 'run', 'job']);
  expect(result).toMatchObject({ code: 3, stderr: expect.stringContaining('run 1 of job failed') });
});

test('the run of a scheduled job does not wait for the log of a lost node', async () => {
  const job = { ID: 'id', Spec: { Name: 'job' }, Schedule: { Runs: [{ Iteration: 1, Outcome: 'succeeded' }] } };
  const Status = { State: 'running', ContainerStatus: { ContainerID: 'c' } };
  async function* logs(_kind, _id, _query, signal) {
    yield { stream: 'stdout', payload: 'begun' };
    if (!signal.aborted) await once(signal, 'abort');
  }
  const result = await (await started())
    .on('GET', /^\/services\//, () => job)
    .on('GET', '/tasks', () => [{ NodeID: 'n1', JobIteration: { Index: 1 }, DesiredState: 'shutdown', Status }])
    .on('GET', '/containers/c/json', () => ({ Id: 'c', Config: {} }))
    .on('GET', '/nodes', () => [{ Status: { State: 'down' } }])
    .on('POST', '/tscluster/services/id/runs', () => ({ Iteration: 1 }))
    .run(['service', 'run', 'job'], { createClient: async (to) => Object.assign(createClient(to), { logs }) });
  expect(result).toMatchObject({ code: 0, stderr: 'run 1 of job lacks output: Error: its node is down\n' });
});

test.each([
  ['goes on', (answer) => answer],
  ['is not reported any more', () => election],
])('--timeout ends the wait for a move that %s', async (_what, reply) => {
  const run = { Number: 1, Moves: [{ Name: 'web.1', From: 'n1', To: 'n2' }], Done: 0 };
  const move = { ID: 'm', Volumes: ['data'], Phase: 'copying', Message: 'copying' };
  const first = inTurn(run);
  const daemon = (await started())
    .on('GET', '/tscluster/rebalance', () => first() ?? reply(run))
    .on('POST', /move$/, () => move)
    .on('GET', '/tscluster/volumes/moves', () => reply([move]));
  for (const command of ['rebalance', 'volume move data n2']) {
    const result = await daemon.run([...command.split(' '), '--timeout', '500ms']);
    expect(result).toMatchObject({ code: 1, stderr: expect.stringContaining('within the timeout of 500ms') });
  }
});

test.each([
  ['assigned', 'ready', undefined],
  ['running', 'unknown', undefined],
  ['running', 'down', 'done'],
  ['shutdown', 'ready', 'done'],
])('a stop with a task that is %s on a node that is %s: %s', (task, node, verdict) => {
  const Spec = { Name: 'db', Labels: {}, Mode: { Replicated: { Replicas: 1 } }, TaskTemplate: { ContainerSpec: {} } };
  const outcome = new Outcome({ ref: 'db' }, [], false);
  outcome.see({
    service: { Spec, Stopped: true },
    tasks: [{ NodeID: 'n1', Slot: 1, DesiredState: 'shutdown', Status: { State: task } }],
    nodes: [{ ID: 'n1', Spec: {}, Status: { State: node } }],
    now: 0,
    date: 0,
  });
  expect(outcome.verdict).toBe(verdict);
});

test('stack rm outlasts an election while it waits', async () => {
  const result = await (await started())
    .on('GET', '/services', () => [{ ID: 'id', Spec: { Name: 'a_web', TaskTemplate: { ContainerSpec: {} } } }])
    .on('GET', /^\/(networks|secrets|configs)$/, () => [])
    .on('DELETE', '/services/id', () => ({}))
    .on('GET', '/tasks', inTurn(election, []))
    .run(['stack', 'rm', '--detach=false', 'a']);
  expect(result).toMatchObject({ code: 0, stderr: 'waiting for the managers to answer again\n' });
});

test.each([
  [0, [0, 200, 400, 500]],
  [150, [0, 200, 400, 500]],
  [400, [0, 400, 500]],
  [2_000, [0, 500]],
])('a wait that rests for %i ms looks no sooner, and ends at its time limit', async (restMs, expected) => {
  const clock = new VirtualClock();
  const ctx = { clock, onInterrupt: () => () => {} };
  const began = clock.monotonic();
  const wait = { see: '', limit: timeLimit(ctx, 500e6), display: { end() {} }, getRestMs: () => restMs };
  const looks: number[] = [];
  const ended = waitUntil(ctx, wait, async () => void looks.push(clock.monotonic() - began)).catch(({ why }) => why);
  await clock.advance(1_000);
  expect([await ended, looks]).toEqual(['timeout', expected]);
});
