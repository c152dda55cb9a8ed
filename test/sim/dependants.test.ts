/** A dependant's attempts, while the store still calls the node of its dependency ready. */
import { expect, test } from 'vitest';
import { SmallCluster } from './everyday/cluster.ts';

const on = (host: string) => ({ placement: { constraints: [`node.hostname==${host}`] } });
const services = {
  db: { image: 'db:1', deploy: on('a2') },
  web: {
    image: 'web:1',
    depends_on: { db: { condition: 'service_started' } },
    deploy: { ...on('a3'), restart_policy: { condition: 'on-failure', max_attempts: 2, delay: '2s' } },
  },
};

test.each(['its host', 'the manager too'])('a dependant outlasts a power cut of its database: %s', async (what) => {
  const cluster = await SmallCluster.make(3);
  const { world } = cluster;
  const { executor } = cluster.host('a3');
  const crashForAWhile = async () => {
    for (let second = 0; second < 10; second += 1) {
      await world.pass(1_000);
      for (const id of executor.running()) executor.exit(id, 1);
    }
  };
  await cluster.sh('update --node-grace 1m');
  await cluster.sh('stack deploy --resolve-image never --wait -c - app', JSON.stringify({ services }));
  cluster.host('a2').powerOff();
  if (what === 'the manager too') {
    world.managers[0].crash();
    world.run(world.managers[0].start());
  }
  await crashForAWhile();
  cluster.host('a2').start();
  await cluster.until('both run', () => cluster.containers.length === 2);
  await crashForAWhile();
  expect(await cluster.shell.ok('service ls')).toContain('app_web.1 is not restarted');
});
