import { expect, test } from 'vitest';
import { mergeSpecs } from './merge-specs.ts';

const describeSpec = (container: object = {}, Replicas = 1, Labels = {}) => ({
  Name: 'web',
  Labels,
  Mode: { Replicated: { Replicas } },
  TaskTemplate: { ContainerSpec: { Image: 'web:1', Env: ['A=1', 'B=1'], ...container } },
});
const before = describeSpec();

test('the waiting spec gets each setting that only the change by hand has touched', () => {
  const changed = describeSpec({ Env: ['A=1', 'C=a=b'], User: 'app' }, 1, { team: 'red' });
  const waiting = describeSpec({ Image: 'web:2', Env: ['A=2', 'B=1'] }, 1, { tier: 'front' });
  const spec = describeSpec({ Image: 'web:2', Env: ['A=2', 'C=a=b'], User: 'app' }, 1, { tier: 'front', team: 'red' });
  expect(mergeSpecs({ before, changed, waiting })).toEqual({ spec, conflicts: [] });
});

test('a scaling overrides the size that the waiting spec asks for', () => {
  const merged = mergeSpecs({ before, changed: describeSpec({}, 0), waiting: describeSpec({}, 3) });
  expect(merged).toEqual({ spec: describeSpec({}, 0), conflicts: [] });
});

test('a setting that both have changed is a conflict, unless they agree', () => {
  const changed = describeSpec({ Env: ['A=3', 'B=2'], Args: ['one'] });
  const waiting = describeSpec({ Env: ['A=2', 'B=2'], Args: ['two'] });
  expect(mergeSpecs({ before, changed, waiting }).conflicts).toEqual(['variable A', 'Args']);
});
