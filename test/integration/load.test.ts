/** The client by which the e2e tests know that no request was lost. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { failuresOf, Load } from '../e2e/load.ts';

/** More than the slow answers that the client keeps. */
const laneCount = 210;

test('every failed request counts, however many were slow or failed before it', async () => {
  let isCutting = false;
  let cuts = 0;
  const server = createServer((request, response) => {
    if (isCutting) {
      cuts += 1;
      request.socket.destroy();
    } else setTimeout(() => response.end('0123456789ab is slow'), 950);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  const load = new Load(
    undefined,
    Array.from({ length: laneCount }, () => ({ kind: 'http', host: '127.0.0.1', port })),
  );

  await load.phase('slow');
  isCutting = true;
  await load.phase('cut');
  const odd = await load.stop();
  expect(cuts).toBeGreaterThanOrEqual(laneCount);
  expect(failuresOf(odd)).toHaveLength(cuts);
  expect(odd.filter(({ error }) => error === undefined)).toHaveLength(200);
});
