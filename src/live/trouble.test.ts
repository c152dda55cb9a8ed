import { expect, test } from 'vitest';
import { nodeRow, serviceRow, taskRow } from './rows.ts';
import { emptyState } from './state.ts';
import { apiNode, apiService, apiTask } from './testing/source.ts';
import { troublesOf } from './trouble.ts';

const byId = <T extends { id: string }>(rows: T[]) => new Map(rows.map((row) => [row.id, row]));
const state = { ...emptyState, nodes: byId(['n1', 'n2'].map((name) => nodeRow(apiNode(name)))) };

test('what is down comes before a paused update, whose remedy is the rollback', () => {
  const tasks = byId([{ ...taskRow(apiTask('web.1', '', 'pending')), error: 'no suitable node' }]);
  const api = apiService('api', 1, 1);
  const paused = { ...api, PreviousSpec: api.Spec, UpdateStatus: { State: 'paused', Message: 'a task failed' } };
  const services = byId([paused, apiService('db', 1, 1), apiService('web', 0, 1)].map((one) => serviceRow(one, tasks)));
  expect(troublesOf({ ...state, services, tasks }, [], [])).toMatchObject([
    { text: 'Down', reason: 'web.1: no suitable node', remedy: ['tscluster service explain web'] },
    { text: 'Update paused', remedy: ['tscluster service logs api', 'tscluster service rollback api'] },
  ]);
});

test('a cause is told once for each node, and an old report does not keep a node down', () => {
  const full = (percent: number) => `the disk of /var is ${percent}% full: free some space`;
  const findings = [
    { check: 'disk', node: 'n1', problem: `n1 reports: ${full(93)}`, remedy: [] },
    { check: 'nodes', node: 'n2', problem: 'n2 is down. If it is gone for good, remove it', remedy: [] },
  ] as const;
  expect(troublesOf(state, findings, [`node n1: ${full(94)}`, `node n2: ${full(94)}`])).toMatchObject([
    { subject: { name: 'n1' }, text: 'Doctor: disk' },
    { subject: { name: 'n2' }, text: 'Warning', reason: full(94) },
  ]);
});

test('a warning is left out where doctor has the same remedy for that node', () => {
  const run = 'ufw allow 4789/udp';
  const findings = [
    { check: 'overlay', node: 'n1', problem: 'packets are lost', remedy: [{ on: 'n1', run }] },
  ] as const;
  const warnings = ['n1', 'n2'].map((host) => `node ${host}: firewall: ufw blocks udp/4789. Run: ${run}`);
  expect(troublesOf(state, findings, warnings)).toMatchObject([
    { subject: { name: 'n1' }, text: 'Doctor: overlay' },
    { subject: { name: 'n2' }, text: 'Warning' },
  ]);
});
