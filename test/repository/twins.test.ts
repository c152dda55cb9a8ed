import { expect, test } from 'vitest';
import { compareFacts } from '../../bench/twins/compare.ts';

const meant = { reason: 'it is meant', ours: { left: 2 } };

test.each([
  ['facts that are only shown', { left: 1, _took: 1 }, { left: 1, _took: 2 }, undefined, 'same'],
  ['a difference without a reason', { left: 1 }, { left: 2 }, undefined, 'UNEXPLAINED'],
  ['the expected value', { left: 1 }, { left: 2 }, meant, 'explained'],
  ["a return to Swarm's value", { left: 1 }, { left: 1 }, meant, 'UNEXPLAINED'],
  ['another fact beside the expected one', { left: 1, cli: 0 }, { left: 2, cli: 1 }, meant, 'UNEXPLAINED'],
  ['the same error on both sides', { error: 'x' }, { error: 'x' }, undefined, 'UNEXPLAINED'],
])('the comparison with Swarm judges %s', (_, swarm, ours, expected, verdict) => {
  expect(compareFacts(swarm, ours, expected).verdict).toBe(verdict);
});
