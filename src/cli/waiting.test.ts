import { expect, onTestFinished, test } from 'vitest';
import { FakeDaemon, fail } from './testing/fake-daemon.ts';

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
