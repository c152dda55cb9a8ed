/** What a full disk's problem offers, and that its commands free the disk and keep the data. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { limitView } from '../../src/access/view.ts';
import { isSafeWay } from '../../src/model/problem-text.ts';
import { oneNodeLabel } from '../../src/model/volumes/volume.ts';
import { findUnsafeOrder } from './advice-order.ts';
import { Scene } from './scene.ts';

/** Lets the node report a full disk with these volumes, and returns the problem. */
async function fill(scene: Scene, node: string, names: readonly string[], hasImages = false) {
  const volumes = names.map((name, at) => ({ name, bytes: 1.5e9 / 10 ** at }));
  const disk = { path: '/var', hasImages, volumes };
  scene.report(
    node,
    { kind: 'disk', message: 'it is full', disk },
    { kind: 'unfit', lacks: 'room', message: '', disk },
  );
  await scene.world.pass(6_000);
  const problem = scene.found('disk-full');
  expect(findUnsafeOrder(problem)).toBeUndefined();
  return problem;
}

const listCommands = ({ outline }) => outline.ways.flatMap(({ steps }) => steps.map(({ run }) => run));
const listVolumes = async (scene: Scene) =>
  (await scene.shell.run('volume ls --format {{.Name}}:{{.Node}}')).stdout.trim().split('\n');

/** Creates a service on a2 that writes to an anonymous volume, and returns the volume's name. */
async function writeAnonymously(scene: Scene, name: string, flags = ''): Promise<string> {
  await scene.create(name, `--constraint node.hostname==a2 --mount target=/d ${flags}good`);
  await scene.runs(name);
  const [task] = scene.view.tasksOfService(scene.view.serviceByName(name).id);
  const { disk } = scene.host('a2').volumes;
  disk.contents.set(disk.findAt(task, '/d'), 'upload');
  await scene.world.pass(60_000);
  return disk.findAt(task, '/d');
}

test('the problem names the largest volumes, and its remedy moves the first away', async () => {
  const scene = await Scene.make();
  await scene.create('gone', '--constraint node.hostname==a1 --mount source=left,target=/d good');
  await scene.runs('gone');
  await scene.sh('service rm gone');
  const problem = await fill(scene, 'a1', ['data', 'left'], true);
  expect(problem.outline.summary).toBe('node a1: it is full; its largest volumes are data (1.5GB) and left (150MB)');
  const [move, ...others] = listCommands(problem);
  expect(move).toMatch(/^tscluster volume move data a\d$/);
  expect(others).toEqual(['tscluster volume rm --node a1 left']);
  expect(problem.outline.ways.filter(isSafeWay).flatMap(({ steps }) => steps)).toEqual(problem.remedy);
  expect(scene.found('node-unfit').outline).toBeUndefined();

  await scene.follow(problem.remedy[0]);
  const [deletion] = listCommands(scene.found('disk-full'));
  expect(deletion).toBe('tscluster volume rm --node a1 data');
  await scene.sh(deletion);
  expect(await listVolumes(scene)).toEqual([`data:${move.slice(-2)}`, 'left:a1']);
  await scene.expectData();
});

test('it offers to delete nothing that a stopped service keeps, and no move that would be refused', async () => {
  const scene = await Scene.make();
  const kept = await writeAnonymously(scene, 'web');
  expect(scene.view.get('volume', kept).keptFor).toBeDefined();
  await scene.update('db', '--constraint-add node.hostname==a1');
  await scene.sh('service stop web', 'service stop db');
  expect(listCommands(await fill(scene, 'a2', [kept]))).toEqual([]);
  scene.report('a2');
  const problem = await fill(scene, 'a1', ['data']);
  expect(problem.text).toContain('enlarge the disk, or let the application delete files in data');
  expect(listCommands(problem)).toEqual([]);
});

test("a limited access hears of no other stack's volume", async () => {
  const scene = await Scene.make();
  await scene.sh('access create ci --stack pr-*');
  const [{ id }] = scene.view.list('access');
  scene.amend = (facts) => ({ ...facts, view: limitView(facts.view, id) });
  expect(JSON.stringify(await fill(scene, 'a1', ['data']))).not.toContain('data');
});

test.each([
  [true, ['tscluster image prune --force']],
  [false, []],
])('a node without room for a pull is offered a prune if that disk has images: %s', async (hasImages, commands) => {
  const scene = await Scene.make();
  scene.report('a2', { kind: 'unfit', lacks: 'room', message: 'no room', disk: { path: '/var', hasImages } });
  await scene.waitFor('it is found', () => scene.found('node-unfit'));
  expect(listCommands(scene.found('node-unfit'))).toEqual(commands);
});

test("the runbook's prune removes the anonymous volume of an ended task, and no named or kept one", async () => {
  const scene = await Scene.make();
  const kept = await writeAnonymously(scene, 'web');
  const ended = await writeAnonymously(scene, 'cache', '--label tscluster.sticky=false ');
  await scene.sh('service update --no-resolve-image --force cache', 'service rm web db');
  await scene.world.pass(30_000);
  const before = await listVolumes(scene);
  expect(before).toEqual(expect.arrayContaining(['data:a1', `${kept}:a2`, `${ended}:a2`]));
  const runbook = readFileSync('docs/runbook.md', 'utf8');
  await scene.sh(...runbook.match(/^tscluster volume prune .*/gm));
  expect(await listVolumes(scene)).toEqual(before.filter((line) => line !== `${ended}:a2`));
});

test('PINS lists no replica that scaling has removed, and marks a removed service', async () => {
  const scene = await Scene.make();
  const mount = `--mount source=up,target=/d,volume-label=${oneNodeLabel.name}=false`;
  await scene.create('web', `--replicas 4 --constraint node.hostname==a2 ${mount} good`);
  const readHomes = async (replicas: number) => {
    await scene.sh(`service scale web=${replicas}`);
    await scene.world.pass(20_000);
    const { stdout } = await scene.shell.run('volume ls -f name=up --format {{.HomeOf}}');
    return stdout.trim().split(', ').sort().join(', ');
  };
  expect(await readHomes(4)).toBe('web.1, web.2, web.3, web.4');
  expect(await readHomes(2)).toBe('web.1, web.2');
  expect(await readHomes(0)).toBe('web.1');
  await scene.sh('service rm db');
  expect(await scene.sh('volume ls -f name=data --format {{.HomeOf}}')).toContain('db.1 (removed)\n');
});
