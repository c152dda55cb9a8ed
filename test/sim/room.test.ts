/** What users are told on full nodes, through the real command line. Each printed way is followed. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { Scene } from './scene.ts';
import { Shell } from './shell.ts';

const deploy = 'stack deploy -d --resolve-image never shop';
const onA2 = { placement: { constraints: ['node.hostname==a2'] } };
/** Each of the five nodes has 4. */
const reserving = (cpus: number, more = {}) => ({
  image: 'good',
  deploy: { resources: { reservations: { cpus: String(cpus) } }, ...more },
});

function writeStack({ dir }: Shell, services: object): void {
  writeFileSync(join(dir, 'compose.yaml'), JSON.stringify({ services }));
}

async function makeScene(workers: number): Promise<Scene> {
  const scene = await Scene.make();
  await scene.create('worker', `--reserve-cpu 2 --replicas ${workers} good`);
  await scene.runs('worker', Math.min(workers, 10));
  return scene;
}

/** Runs the first command of the service's problem, and returns the problem's text. */
async function followAdvice(scene: Scene, name: string): Promise<string> {
  await scene.world.pass(2_000);
  const { Findings } = JSON.parse(await scene.sh(`service explain --format json ${name}`));
  await scene.sh(/tscluster [^;]*/.exec(Findings[0])?.[0] ?? expect.fail(Findings[0]));
  return Findings[0];
}

test.each([
  ['bound, with room elsewhere', 5, '--constraint node.hostname==a2', '--constraint-add'],
  ['bound, in a full cluster', 12, '--constraint node.hostname==a2', 'scale worker='],
  ['free, in a full cluster', 12, '', 'scale worker='],
])('a task that lacks room is told who holds it, and gets it by the advice: %s', async (_, workers, flags, way) => {
  const scene = await makeScene(workers);
  await scene.create('queue', `--reserve-cpu 3 ${flags} good`);
  expect(await followAdvice(scene, 'queue')).toMatch(new RegExp(`the room on node a\\d is held by worker.*${way}`));
  await scene.runs('queue');
});

test('so is a task whose volume is on a full node', async () => {
  const scene = await makeScene(11);
  await scene.sh('service scale -d db=0');
  await scene.update('db', '--reserve-cpu 2 --replicas 1');
  expect(await followAdvice(scene, 'db')).toMatch(/its volume "data".*the room on node a1 is held by worker/);
  await scene.expectData();
});

test('a dependant with a network keeps its room and its attempts while its database is stopped', async () => {
  const scene = await Scene.make();
  await scene.sh('network create -d overlay back');
  const policy = '--restart-delay 1s --restart-max-attempts 1 --label tscluster.depends-on=db=service_healthy';
  await scene.create('web', `--network back --reserve-cpu 4 ${policy} app`);
  await scene.runs('web');
  await scene.create('worker', '--reserve-cpu 4 --replicas 5 good');
  await scene.sh('service stop db');
  scene.exits.set('app', 1);
  await scene.world.pass(10_000);
  scene.exits.delete('app');
  await scene.sh('service start db');
  await scene.runs('web');
  expect(scene.nodesOf('worker')).toHaveLength(4);
});

test('a limited access is not told who holds it', async () => {
  const scene = await makeScene(10);
  await scene.sh('access create ci --stack shop');
  const ci = new Shell(scene.world, [...scene.view.list('access')][0].id);
  writeStack(ci, { queue: reserving(3) });
  const plan = await ci.ok(deploy);
  await scene.world.pass(2_000);
  const explained = await ci.ok('service explain shop_queue');
  expect(explained).toContain('insufficient resources');
  expect(plan + explained).not.toMatch(/worker\.|held by/);
  expect(await scene.sh('service explain shop_queue')).toContain('held by worker.');
});

test('a first deploy leaves a constrained and a global service their room', async () => {
  const scene = await Scene.make();
  const services = {
    app: reserving(1, { replicas: 12 }),
    queue: reserving(3, onA2),
    zagent: reserving(1, { mode: 'global' }),
  };
  writeStack(scene.shell, services);
  expect(await scene.sh(deploy)).not.toContain('will wait');
  for (const [key, count] of Object.entries({ app: 12, queue: 1, zagent: 5 })) await scene.runs(`shop_${key}`, count);
});

test('a plan gives no advice on a node that is ruled out', async () => {
  const scene = await makeScene(10);
  writeStack(scene.shell, { queue: reserving(3, onA2) });
  for (const availability of ['active', 'pause']) {
    await scene.sh(`node update --availability ${availability} a1`);
    expect((await scene.shell.run(`${deploy} --dry-run`)).stderr).toContain('For a2: reserve less');
  }
});

test('a plan and a problem offer stop-first where only that fits', async () => {
  const scene = await Scene.make();
  const plan = async (cpus: number, more = {}) => {
    writeStack(scene.shell, { web: reserving(cpus, { ...onA2, update_config: { order: 'start-first' }, ...more }) });
    return (await scene.shell.run(`${deploy} --dry-run`)).stderr;
  };
  await plan(3);
  await scene.sh(deploy);
  await scene.runs('shop_web');
  await scene.world.pass(2_000);
  expect(await plan(5)).toMatch(/will wait(?!.*stop-first)/s);
  const told = await plan(4);
  const [, setting] = /write deploy: (\{.*stop-first.*\})/.exec(told) ?? expect.fail(told);
  expect(await plan(4, parse(setting))).not.toContain('will wait');
  await scene.update('shop_web', '--reserve-cpu 4');
  expect(await followAdvice(scene, 'shop_web')).toContain('--update-order stop-first');
  await scene.until('it completes', () => scene.view.serviceByName('shop_web').updateStatus?.state === 'completed');
});
