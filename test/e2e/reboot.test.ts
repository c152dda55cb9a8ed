/** A host with a site, its database and a worker shuts down during a job. The application is the judge. */
import { setTimeout as pause } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { isAll } from '../support/tier.ts';
import { beCalm, containers, formCluster } from './cluster.ts';
import { Hosts, tscluster, until } from './hosts.ts';
import { lacksPostgres, Product, serveProductImages } from './product.ts';
import { askShop, visitDuring } from './visitor.ts';

/**
 * The first worker's job lasts until the order `last` arrives. Each query looks up the database's
 * name, and a query that fails loses the job. Later workers find no job.
 */
const worker = `set -e
record() { /app/sql "insert into journal (entry) values ('$$1')"; }
count() { /app/sql "select count(*) from $$1"; }
if [ "$$(count "journal where entry = 'job began'")" != 0 ]; then exec /app/start worker; fi
trap 'record "job got a signal"; echo signalled' TERM
record 'job began'
echo working
found=0
while [ "$$found" = 0 ]; do sleep 0.5; found=$$(count "orders where id = 'last'"); done
record 'job done'`;

/** Deploys the shop on the second of two hosts. Only its worker can run elsewhere. */
async function openShop() {
  const hosts = await Hosts.up({ prefix: 'rbt', network: '10.202.196', count: 2 });
  onTestFinished(() => hosts.down());
  const ok = (line: string) => hosts.host(1).ok(line.split(' '));
  await serveProductImages(hosts);
  await formCluster(hosts, 1);
  await ok(`${beCalm.join(' ')} --rebalance off --route-nodes node.platform.os==linux`);
  await ok('node update --availability pause n1');
  const product = new Product(hosts);
  const { services } = product.compose;
  // `api` depends on the database, and `web` on nothing.
  for (const key of ['web', 'api']) services[key].deploy.placement = { constraints: ['node.hostname==n2'] };
  Object.assign(services.worker, { command: ['sh', '-c', worker], stop_grace_period: '30m' });
  await product.release('v1');
  const { code, stderr } = await product.deploy();
  expect(code, stderr).toBe(0);
  const proxies = hosts.hosts.map(({ address }) => address);
  await product.awaitOpening(proxies);
  await ok('node update --availability active n1');
  const untilWorkerSays = (word: string) =>
    until(`"${word}"`, async () => (await ok('service logs --raw shop_worker')).includes(word) || undefined);
  return { hosts, product, proxies, untilWorkerSays };
}

const cases = [
  { job: 'a few seconds', jobMs: 4_000, fate: 'lives' },
  { job: 'a minute', jobMs: 60_000, fate: 'lives' },
  { job: 'half a minute', jobMs: 30_000, fate: 'dies' },
];

test.skipIf(lacksPostgres).each(isAll ? cases : cases.slice(0, 1))(
  'a job of $job completes and the site serves meanwhile, if the daemon $fate',
  async ({ jobMs, fate }) => {
    const { hosts, product, proxies, untilWorkerSays } = await openShop();
    const host = hosts.host(2);
    await untilWorkerSays('working');
    const halted = host.run(process.execPath, [tscluster, 'daemon', '--halt', ...host.daemonFlags]);
    const visits = await visitDuring(
      proxies,
      async () => {
        await untilWorkerSays('signalled');
        if (fate === 'dies') await host.stop('SIGKILL');
        await pause(jobMs);
      },
      2,
    );
    expect(visits.failed).toEqual([]);
    expect((await askShop(host.address, '/api/orders/last', { method: 'POST' })).status).toBe(201);
    const { code, stderr } = await halted;
    expect(code, stderr).toBe(0);
    expect(await containers(hosts, host)).toEqual(new Map());

    await host.stop();
    await host.start(['--boot-id', 'second']);
    await product.awaitOpening(proxies);
    const journal = (await product.readJournal()).filter((entry) => entry.startsWith('job'));
    expect(journal).toEqual(['job began', 'job got a signal', 'job done']);
    expect(await product.findMissing(visits.acknowledged)).toEqual([]);
  },
);
