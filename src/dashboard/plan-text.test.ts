import { expect, test } from 'vitest';
import { withRestart } from '../model/releases/update.ts';
import { apiService } from '../presentation/testing/source.ts';
import { describeUpdate } from './plan-text.ts';

const web = (replicas: number) => apiService('web', replicas, replicas).Spec;
const nothing = { Created: [], More: 0, Kept: 0, Replaced: 0, Removed: 0 };
const on = (Name: string, node: string) => ({
  Name,
  NodeID: node,
  Hostname: node,
  Err: node === '' ? 'no memory' : '',
});

test('a rollback names all that it undoes, and has the pace of the rollback config', () => {
  const RollbackConfig = { Parallelism: 0 };
  const from = { ...web(3), RollbackConfig, TaskTemplate: { ContainerSpec: { Image: 'web:2', Env: ['A=secret'] } } };
  const forecast = { ...nothing, Created: [on('web.1', 'n1'), on('web.2', '')], Replaced: 2, Removed: 1 };
  expect(describeUpdate(forecast, { from, to: { ...web(2), RollbackConfig }, rollback: true })).toEqual({
    effects: [
      'image: web:2 -> web:1',
      'environment.A: (hidden) -> (none)',
      'deploy.replicas: 3 -> 2',
      'Stops 1 task.',
      'Replaces 2 tasks at once.',
      'Each old task stops before its new one starts.',
      'If new tasks fail, the update pauses.',
    ],
    warnings: ['web.2 will stay pending: no memory.', 'web will be unavailable until a new task has started.'],
  });
});

test('scaling to zero is a warning', () => {
  const { warnings } = describeUpdate({ ...nothing, Removed: 2 }, { from: web(2), to: web(0), rollback: false });
  expect(warnings).toEqual(['web will have no tasks.']);
});

test('scaling does not claim the work of an unfinished update', () => {
  const forecast = { ...nothing, Created: [on('web.1', 'n1'), on('web.2', ''), on('web.3', 'n1')], Replaced: 2 };
  expect(describeUpdate(forecast, { from: web(2), to: web(3), rollback: false }).effects.slice(1)).toEqual([
    'Starts 1 new task.',
    'An earlier update has yet to replace 2 tasks.',
  ]);
});

test('a restart of a new service behind a failed migration says that it waits, and a rollback does not', () => {
  const forecast = { ...nothing, Created: [on('web.1', 'n1'), on('web.2', 'n1')], Replaced: 2 };
  const update = { from: web(2), to: withRestart(web(2)), wait: 'the migration has failed' };
  expect(describeUpdate(forecast, { ...update, rollback: false })).toEqual({
    effects: ['Replaces no task yet: the update of 2 tasks waits.'],
    warnings: ['The new tasks of web wait: the migration has failed.'],
  });
  expect(describeUpdate(forecast, { ...update, rollback: true }).effects[0]).toMatch(/^Replaces 2 tasks/);
});
