import { expect, test } from 'vitest';
import { checkServiceLabels, ownLabels } from './labels.ts';

test.each(Object.values(ownLabels))('$name refuses nonsense, and reads stored nonsense as its default', (label) => {
  const labels = { [label.name]: 'no such thing' };
  expect(() => checkServiceLabels(labels)).toThrow(expect.objectContaining({ kind: 'invalid' }));
  expect([label.read(labels), label.read({})]).toEqual([label.default, label.default]);
});

test('a stored duration above the limit counts as the limit', () => {
  const labels = { 'tscluster.drain-delay': '5m' };
  expect(() => checkServiceLabels(labels)).toThrow('label tscluster.drain-delay: at most 60s, not "5m"');
  expect(ownLabels.drainDelay.read(labels)).toBe(60_000);
});
