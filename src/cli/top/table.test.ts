import { expect, test } from 'vitest';
import { noUsage } from '../../model/messages/usage.ts';
import { serviceRow } from '../../presentation/rows.ts';
import { apiService } from '../../presentation/testing/source.ts';
import { cellsOf, tableOf } from './table.ts';

function shown(NanoCPUs: number) {
  const web = apiService('web', 1, 1);
  const TaskTemplate = { ...web.Spec.TaskTemplate, Resources: { Limits: { NanoCPUs } } };
  const all = [apiService('db', 1, 1), { ...web, Spec: { ...web.Spec, TaskTemplate } }];
  const state = { services: new Map(all.map((one) => [one.ID, serviceRow(one)])), tasks: new Map(), nodes: new Map() };
  const usage = { services: { web: { ...noUsage, throttled: 0.25 } } };
  const { headers, rows } = tableOf({ list: 'services', filter: '', sort: 'name' }, { state, usage });
  return rows.map((row) => Object.fromEntries(cellsOf(row).map((cell, at) => [headers[at], cell])));
}

test('a CPU limit adds its column and that of throttling', () => {
  expect(shown(5e8)).toMatchObject([
    { 'CPU LIMIT': '--', THROTTLED: '--' },
    { 'CPU LIMIT': '50.00%', THROTTLED: '25.00%' },
  ]);
  expect(shown(0)[1]).not.toHaveProperty('THROTTLED');
});

const idle = { RunningTasks: 0, DesiredTasks: 0, CompletedTasks: 0 };
const job = { ...apiService('web', 0, 1).Spec, Mode: { ReplicatedJob: {} } };
test.each([
  ['0/0', { Stopped: true, ServiceStatus: idle }],
  ['0/0', { Spec: job, Schedule: { Runs: [] }, ServiceStatus: { ...idle, CompletedTasks: 1 } }],
  ['Rolled back', { UpdateStatus: { State: 'rollback_completed' } }],
  ['127.0.0.1:81->80/tcp', { Endpoint: { Ports: [{ HostIP: '127.0.0.1', PublishedPort: 81, TargetPort: 80 }] } }],
])('it says %s where service ls does', (text, change) => {
  const services = new Map([['web', serviceRow({ ...apiService('web', 3, 3), ...change }, new Map())]]);
  const { rows } = tableOf({ list: 'services', filter: '', sort: 'name' }, { state: { services } });
  expect(rows.flatMap(cellsOf)).toContain(text);
});
