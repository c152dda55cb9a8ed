import { expect, test } from 'vitest';
import { nodeStatus } from './health.ts';

test.each([
  ['n1', 'Draining'],
  ['n2', 'Drained'],
])('a node without tasks, while services need the data of %s, is %s', (id, text) => {
  const node = { id: 'n1', state: 'ready', availability: 'drain', manager: '' };
  expect(nodeStatus(node, [], [{ code: 'drain-unfinished', subject: { id } }]).text).toBe(text);
});
