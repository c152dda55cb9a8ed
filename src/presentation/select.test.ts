import { expect, test } from 'vitest';
import { serviceRow, taskRow } from './rows.ts';
import { allocated, currentTasks, describeImages, listStrandedServices, summarizeDiskUse } from './select.ts';
import { emptyState } from './state.ts';
import { apiService, apiTask } from './testing/source.ts';

/** The tasks of one slot, oldest first. */
function history(...states: string[]) {
  const reserved = { cores: 1, memoryBytes: 10 };
  return states.map((state, at) => ({ ...taskRow(apiTask('web.1', 'n1', state)), createdAt: at, reserved }));
}

test.each([
  [
    ['failed', 'rejected', 'ready'],
    ['ready', 'rejected'],
  ],
  [['running', 'failed'], ['running']],
  [
    ['running', 'failed', 'ready'],
    ['running', 'ready', 'failed'],
  ],
  [['failed', 'running'], ['running']],
  [['failed', 'complete'], []],
])('a failure is shown until its slot has run again: %j', (states, shown) => {
  expect(currentTasks(history(...states)).map(({ state }) => state)).toEqual(shown);
});

test('a task allocates from its assignment to its end', () => {
  expect(allocated(history('failed', 'running', 'assigned', 'pending'))).toEqual({ cores: 2, memoryBytes: 20 });
});

function stateWith(tasks: readonly object[]) {
  const services = new Map([['web', { name: 'web' }]]);
  return { ...emptyState, services, tasks: new Map(tasks.map((task, at) => [`${at}`, task])) };
}

test('a service shows the image that runs, and that of its spec only if none does', () => {
  expect(describeImages({ image: 'web:2' }, history('running'))).toBe('web:1');
  expect(describeImages({ image: 'web:2' }, history('failed'))).toBe('web:2');
});

test.each([
  ['', ['web']],
  ['n2', []],
])('a slot that has left n1, with its next task on "%s", is stranded: %j', (nodeId, names) => {
  const [left, next] = history('shutdown', 'pending');
  expect(listStrandedServices(stateWith([left, { ...next, nodeId }]), 'n1').map(({ name }) => name)).toEqual(names);
});

test('the volumes are listed again when a slot starts or stops or the quorum returns, but not in a crash loop', () => {
  const summarize = (...states: string[]) => summarizeDiskUse(stateWith(history(...states)));
  expect(summarize('running')).not.toBe(summarize('pending'));
  expect(summarize('running')).not.toBe(summarize('shutdown'));
  expect(summarize('running')).toBe(summarize('failed', 'ready'));
  expect(summarizeDiskUse({ ...emptyState, problems: [{ code: 'no-leader' }] })).not.toBe(summarize());
});

test('a stopped job keeps its number of completions', () => {
  const { Spec, ...job } = apiService('migrate', 0, 0);
  const stopped = {
    ...job,
    Stopped: true,
    Spec: { ...Spec, Mode: { ReplicatedJob: {} } },
    ServiceStatus: { RunningTasks: 0, DesiredTasks: 0, CompletedTasks: 1 },
  };
  expect(serviceRow(stopped, new Map())).toMatchObject({ done: 1, desired: 1 });
});
