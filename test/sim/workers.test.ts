/** The waiting commands, on workers that take eight seconds to stop, or end after that time. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { SmallCluster } from './everyday/cluster.ts';

const quick = '--no-resolve-image --update-progress-deadline 4s --update-monitor 500ms --rollback-monitor 500ms';
const slow = `${quick} --container-label habit=slow-stop --stop-grace-period 30m`;
const waitsFor = (name: string) => new RegExp(`waiting for ${name}\\.1 \\(task \\w+\\) to stop; .* period is 30m`);

test('each command outlasts a stop that is longer than the deadline, and names the task', async () => {
  const { shell } = await SmallCluster.make(1);
  await shell.ok(`service create --name w ${slow} worker:1`);
  for (const command of ['update --env-add V=2', 'rollback', 'update --force --update-failure-action continue', 'stop'])
    expect(await shell.ok(`service ${command} w`)).toMatch(waitsFor('w'));
  await shell.ok('service start w');
  const { code, stderr } = await shell.run('service stop --timeout 1s w');
  expect([code, stderr]).toEqual([1, expect.stringMatching(/timeout of 1s.*except 1 that is still stopping/s)]);
  expect(await shell.ok('service start w')).toMatch(waitsFor('w'));
});

test.each(['--mount source=data,target=/data', '--reserve-memory 5G'])(
  'a new service with %s waits for the task of a removed one',
  async (flags) => {
    const { shell } = await SmallCluster.make(1);
    await shell.ok(`service create --name old ${slow} ${flags} worker:1`);
    await shell.ok('service rm old');
    expect(await shell.ok(`service create --name new ${quick} ${flags} worker:1`)).toMatch(/task \w+ to stop; /);
  },
);

test('a drain and the removal of a stack name the task that they wait for', async () => {
  const cluster = await SmallCluster.make(2);
  const { shell } = cluster;
  const w = { image: 'worker:1', labels: { habit: 'slow-stop' }, stop_grace_period: '30m', volumes: ['data:/data:ro'] };
  writeFileSync(join(shell.dir, 'compose.yaml'), JSON.stringify({ services: { w }, volumes: { data: {} } }));
  await shell.ok('stack deploy --resolve-image never --wait app');
  const drain = await shell.run(`node update --availability drain --detach=false ${cluster.containers[0].host}`);
  expect(drain.stdout + drain.stderr).toMatch(waitsFor('app_w'));
  await cluster.until('it runs again', () => cluster.containers.length);
  expect(await shell.ok('stack rm --volumes app')).toMatch(waitsFor('app_w'));
});

test.each(['1s', '24h'])('the update of workers that end with 0 and restart after %s succeeds', async (delay) => {
  const { shell, view } = await SmallCluster.make(1);
  const flags = `--container-label habit=exits --replicas 2 --restart-delay ${delay} --update-delay 15s`;
  await shell.ok(`service create --name w ${quick} ${flags} worker:1`);
  await shell.ok('service update --env-add V=2 w');
  expect(view.serviceByName('w').updateStatus.state).toBe('completed');
});

test('stack rm --detach=false waits for a slow stop, but not for a node that is down', async () => {
  const cluster = await SmallCluster.make(2);
  const w = { image: 'worker:1', labels: { habit: 'slow-stop' }, stop_grace_period: '30m', deploy: { mode: 'global' } };
  await cluster.sh('stack deploy --resolve-image never --wait -c - app', JSON.stringify({ services: { w } }));
  cluster.host('a2').powerOff();
  expect(await cluster.shell.ok('stack rm --detach=false --timeout 20s app')).toMatch(/waiting for app_w\..* to stop/);
  expect(cluster.containers).toEqual([]);
});

test('a wait outlasts the slow stop of an unhealthy task, but not those of all its successors', async () => {
  const cluster = await SmallCluster.make(1);
  const { shell, world } = cluster;
  const failChecks = () => cluster.containers.map(({ id, host }) => cluster.host(host).executor.failCheck(id));
  await shell.ok(`service create --name w ${slow} --update-monitor 2s --restart-delay 1s worker:1`);
  failChecks();
  expect(await shell.ok('service scale w=1')).toMatch(waitsFor('w'));
  for (let second = 0; second < 60; second += 1) world.clock.timer(second * 1_000, failChecks);
  expect((await shell.run('service scale w=1')).stderr).toContain('no progress within');
});

test.each(['pause', 'rollback'])('an update that fails at a verdict shows the last output: %s', async (action) => {
  const cluster = await SmallCluster.make(1);
  const { shell, world } = cluster;
  await shell.ok(`service create --name w ${slow} --replicas 3 --update-parallelism 0 worker:1`);
  world.clock.timer(12_000, () => {
    const [{ id, host }] = cluster.containers;
    cluster.host(host).executor.write(id, 'pool exhausted');
    cluster.host(host).executor.failCheck(id, 'status 503');
  });
  const flags = `--update-monitor 10s --update-failure-action ${action}`;
  const { stderr } = await shell.run(`service update -q --env-add V=2 ${flags} w`);
  for (const text of ['unhealthy container', 'pool exhausted', 'status 503']) expect(stderr).toContain(text);
});
