import { expect, test } from 'vitest';
import { type DataPath, encryptedAtInit } from '../model/networks/data-path.ts';
import type { ClusterView } from '../model/view.ts';
import { dataPathProblems } from './data-path.ts';

function problems(dataPath: DataPath | undefined, nodes: readonly object[]) {
  const view = {
    cluster: () => ({ dataPath, spec: { Labels: {} } }),
    list: (table: string) => (table === 'node' ? nodes : []),
    tasksOfNode: () => [],
  } as unknown as ClusterView;
  return [...dataPathProblems(view)];
}

const at = (addr: string, description = {}, state = 'ready') => ({ id: addr, status: { addr, state }, description });

test('a plain path to a public address gets advice, unless the data path is private or there is one node', () => {
  const open = [at('10.0.0.1'), at('93.184.216.34')];
  expect(problems(undefined, open)).toMatchObject([
    { code: 'data-path-plain', level: 'advice', text: expect.stringContaining('update --data-path encrypted') },
  ]);
  expect(problems(encryptedAtInit, open)).toEqual([]);
  expect(problems(undefined, open.slice(1))).toEqual([]);
  expect(problems(undefined, [open[0], at('93.184.216.34', { dataPathAddr: '10.0.0.2' })])).toEqual([]);
});

test('a change that waits for a down node names it', () => {
  const nodes = [at('10.0.0.1', { hostname: 'slow' }), at('10.0.0.2', { hostname: 'gone' }, 'down')];
  expect(problems({ step: 'send', wanted: 'encrypted', turn: 2 }, nodes)).toMatchObject([
    { code: 'data-path-waits', text: expect.stringMatching(/not encrypted yet: .* start or remove gone$/) },
  ]);
  expect(problems(encryptedAtInit, nodes)).toEqual([]);
});
