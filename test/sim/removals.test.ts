/** `npm run sim -- --removals --seeds A..B` tries new seeds. */
import { describe, expect, test } from 'vitest';
import { ownJudgeLabel } from './files.ts';
import { Scene } from './scene.ts';
import { playRemovals } from './seeds.ts';

test.each([5, 20, 25, 2114])(
  'a removal takes only what it is asked to, and fails if any of it stays (seed %i)',
  async (seed) => {
    expect((await playRemovals(seed)).failure).toBeUndefined();
  },
);

/** Deploys a stack with one volume on a2. */
async function deploy(scene: Scene, stack: string, volume: object = {}): Promise<void> {
  const deploy = { placement: { constraints: ['node.hostname==a2'] }, labels: { [ownJudgeLabel]: '1' } };
  const file = { services: { app: { image: 'good', volumes: ['data:/data'], deploy } }, volumes: { data: volume } };
  await scene.shell.ok(`stack deploy -d --resolve-image never -c - ${stack}`, JSON.stringify(file));
  await scene.runs(`${stack}_app`);
  await scene.world.pass(3_000);
}

const hasVolume = (scene: Scene, name: string): Promise<boolean> => scene.host('a2').volumes.disk.has(name);

describe('stack rm --volumes', () => {
  const left = {
    code: 1,
    stderr: expect.stringContaining('volume shop_data: it is left on a2, which does not answer'),
  };

  test('fails while the node of a volume is away, and removes the volume when it is back', async () => {
    const scene = await Scene.make();
    await deploy(scene, 'shop');
    await scene.powerOff('a2');
    for (const _ of [1, 2]) expect(await scene.shell.run('stack rm --volumes shop')).toMatchObject(left);
    scene.host('a2').start();
    await scene.world.pass(5_000);
    await scene.sh('stack rm --volumes shop');
    expect(await hasVolume(scene, 'shop_data')).toBe(false);
  });

  test('fails by the names if the node has reported no stack, until its advice is followed', async () => {
    const scene = await Scene.make();
    await deploy(scene, 'shop');
    await scene.powerOff('a2');
    await scene.edit('node', 'a2', ({ volumes }) => ({ volumes: volumes.map(({ stack: _, ...rest }) => rest) }));
    const result = await scene.shell.run('stack rm --volumes shop');
    expect(result).toMatchObject(left);
    await scene.sh(/"(tscluster volume rm .*)"/.exec(result.stderr)[1]);
    expect((await scene.shell.run('stack rm --volumes shop')).stderr).toContain('Nothing found in stack');
  });

  test('passes beside a dead node with the volumes of others, even if it mounts one', async () => {
    const scene = await Scene.make();
    scene.host('a2').volumes.disk.import('shop_imported', '');
    await deploy(scene, 'shop_eu');
    await deploy(scene, 'shop', { name: 'shop_imported', external: true });
    await scene.powerOff('a2');
    const output = await scene.sh('stack rm --volumes shop');
    expect(output.match(/WARNING: volume \S+ stays/g)).toEqual(['WARNING: volume shop_imported stays']);
  });

  test('waits for a running backup, which saves the volume', async () => {
    const scene = await Scene.make();
    await deploy(scene, 'shop');
    await scene.setUpBackups();
    scene.host('a2').volumes.passMs = 25_000;
    const job = await scene.begin({ kind: 'run' });
    await scene.until('the volume is being copied', () => scene.host('a2').volumes.paused.has('shop_data'));
    expect(await scene.sh('stack rm --volumes shop')).toContain('Waiting until no backup');
    expect([(await scene.end(job)).Failures, await hasVolume(scene, 'shop_data')]).toEqual([[], false]);
  });
});
