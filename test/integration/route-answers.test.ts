import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { readRouteAnswers } from '../../src/api/routes/answers.ts';
import { DevCluster } from '../../src/dev/cluster.ts';
import { silentLog } from '../../src/lib/log.ts';
import { realClock as clock, realRandom as random } from '../../src/lib/real.ts';
import { DevHost } from '../e2e/dev.ts';

test('a manager adds up the answers of the proxies, and names those that it cannot ask', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'tsc-answers-'));
  for (const name of ['cables', 'n1']) mkdirSync(join(dir, name));
  const cluster = await DevCluster.form({ dir, nodes: 1, clock, random, logOf: () => silentLog, onFatal: expect.fail });
  onTestFinished(() => cluster.close().then(() => rmSync(dir, { recursive: true })));
  const [{ socket, daemon }] = cluster.nodes;
  await new DevHost('n1', socket, process.env).ok(
    'service create -d --replicas 0 --route a.localhost:80 nginx'.split(' '),
  );
  const to = { host: '127.0.0.1', port: cluster.routePort, headers: { host: 'a.localhost' } };
  await expect.poll(async () => (await once(get(to), 'response'))[0].resume().statusCode).toBe(503);

  const [node] = daemon.manager().view.list('node');
  const down = { ...node, id: 'lost', status: { state: 'down' } };
  await expect
    .poll(() => readRouteAnswers({ node: daemon, clock }, [node, { ...node }, down]))
    .toEqual({
      answers: { 'a.localhost': { '1xx': 0, '2xx': 0, '3xx': 0, '4xx': 0, '5xx': 2 } },
      accepting: new Map(),
      unreported: { lost: 'node n1 is down' },
    });
});
