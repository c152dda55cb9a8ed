import { expect, test } from 'vitest';
import { natWarnings } from './warnings.ts';

test.each([
  ['192.168.1.5', '93.184.216.34:2377', 1],
  ['192.168.1.5', '10.0.0.1:2377', 0],
  ['93.184.216.35', '93.184.216.34:2377', 0],
  ['192.168.1.5', 'manager.example:2377', 0],
])('a node at %s with a manager at %s gets %i warnings about NAT', (nodeAddr, addr, count) => {
  expect(natWarnings({ nodeAddr, managers: [{ nodeId: 'm', addr }] })).toHaveLength(count);
});
