import { expect, test } from 'vitest';
import { countStackTasks, health, nodeStatus, serviceStatus, stackStatus, taskStatus } from './health.ts';
import { emptyState } from './state.ts';

test.each([
  ['n1', 'Draining'],
  ['n2', 'Drained'],
])('a node without tasks, while services need the data of %s, is %s', (id, text) => {
  const node = { id: 'n1', state: 'ready', availability: 'drain', manager: '' };
  expect(nodeStatus(node, [], [{ code: 'drain-unfinished', subject: { id } }]).text).toBe(text);
});

test.each([
  ['running', 1, 'Replaced'],
  ['running', 2, 'Unknown'],
  ['pending', 1, 'Unknown'],
])('on a dead node, web.1 beside a newer, %s web.%i is %s', (newerState, slot, text) => {
  const task = { serviceId: 'web', slot: 1, nodeId: 'n1', state: 'running', desired: 'running', createdAt: 1 };
  const newer = { ...task, slot, nodeId: 'n2', state: newerState, createdAt: 2 };
  const state = { nodes: new Map([['n1', { state: 'down' }]]), tasks: new Map(Object.entries({ task, newer })) };
  expect(taskStatus(task, state).text).toBe(text);
});

test.each([
  ['has completed', { done: 1 }, 6],
  ['was cancelled', { isCancelled: true }, 6],
  ['is stopped', { done: 1, desired: 0 }, 6],
  ['has failed', {}, 7],
])('a stack counts its tasks when its migration %s', (_, change, desired) => {
  const web = { mode: 'replicated', running: 6, desired: 6, done: 6 };
  const migration = { mode: 'replicated', running: 0, desired: 1, done: 0, ...change };
  expect(countStackTasks([web, migration])).toEqual({ running: 6, desired });
});

function advised(code: string, done: number) {
  const problems = [{ code, level: 'advice', subject: { name: 'db' } }];
  return { name: 'db', mode: 'replicated', running: done, done, desired: 1, problems };
}

test('not all is well while a service runs without its data', () => {
  const state = { ...emptyState, loaded: true, services: new Map([['db', advised('started-empty', 1)]]) };
  expect(health(state)).toEqual({ level: 'warning', text: 'Service db runs without its earlier data.' });
});

test('a command that keeps exiting with 0 is not starting', () => {
  expect(serviceStatus(advised('keeps-ending', 0))).toEqual({ level: 'idle', text: 'Keeps ending' });
});

const site = { name: 'web', mode: 'replicated', running: 1, done: 1, desired: 1, problems: [] };

test.each([
  ['a migration', { isMigration: true }, 'Migration failed'],
  ['a job', { mode: 'job' }, 'Job failed'],
  ['another service', {}, 'Partly down'],
])('the status of a stack whose site runs while %s has failed', (_, kind, text) => {
  const failed = { ...site, running: 0, done: 0, problems: [{ code: 'given-up', level: 'critical' }], ...kind };
  expect(stackStatus([site, failed])).toEqual({ level: 'critical', text });
});

test('a service whose update waits says for what', () => {
  const waiting = { ...site, next: { message: 'service migrate has to complete first', hasFailed: false } };
  expect(serviceStatus(waiting)).toEqual({ level: 'busy', text: 'Waiting' });
  const state = { ...emptyState, loaded: true, services: new Map([['web', waiting]]) };
  expect(health(state).text).toBe('Service web waits: service migrate has to complete first.');
});
