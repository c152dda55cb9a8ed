import { expect, test } from 'vitest';
import { logOf } from './log.ts';

test.each([
  ['-1 SD t1:80', 502, 'the task closed the connection without an answer'],
  ['200 SD t1:80', 200, 'the task closed the connection during its answer'],
  ['-1 CD t1:80', 499, 'the client left'],
  ['403 LR <NOSRV>', 403, 'the route does not allow this address'],
  ['403 -- t1:80', 403, undefined],
])('"%s" is logged as %i', (end, status, reason) => {
  const [request] = logOf(`1.1 last 1000 5 ${end} 192.0.2.1 a.test POST /upload`, {}).requests;
  expect([request.status, request.reason]).toEqual([status, reason]);
});

test.each([
  ['1000+900', 1_900],
  ['1000+-1', 1_000],
  ['1000', 1_000],
])('a request begins after the idle time of its connection: %s', (time, at) => {
  expect(logOf(`1.1 first ${time} 5 200 -- t1:80 192.0.2.1 a.test GET /`, {}).requests).toMatchObject([{ at }]);
});

test.each([
  ['t1:80/web', { taskId: 't1', serviceId: 'web' }],
  ['<NOSRV>/web', { serviceId: 'web' }],
  ['<NOSRV>/-', {}],
  ['t1:80', { taskId: 't1' }],
])('the target %s is %j, and only a named service finds its request', (target, expected) => {
  const line = `1.1 last 1000 5 200 -- ${target} 192.0.2.1 a.test GET /web`;
  const [{ taskId, serviceId }] = logOf(line, {}).requests;
  expect({ taskId, serviceId }).toEqual(expected);
  expect(logOf(line, { serviceIds: ['web', '-', ''] }).requests).toHaveLength(serviceId ? 1 : 0);
  expect(logOf(line, { serviceIds: [] }).requests).toEqual([]);
});
