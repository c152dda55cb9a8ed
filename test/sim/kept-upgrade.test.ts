/** The upgrade from 0.9.0 unmounts no kept volume that a task uses. */
import { expect, test } from 'vitest';
import { forgetServices } from '../../src/manager/writes/removed.ts';
import type { KeptVolume } from '../../src/model/volumes/kept.ts';
import { listRemoved } from '../../src/model/volumes/removed.ts';
import { makeScene, routed, site } from './kept-scene.ts';

/** The `convertedUpTo` that each leader of 0.9.0 stores, also after a later one has led. */
const earlierCount = 2;
/** What 0.9.0 has stored after a rollback from another image, and after scaling down to one. */
const [otherImage, givenUp] = [{ filledBy: 'seeded:1' }, { unusedSince: 1 }];
const seeded = { image: 'seeded:2', ...routed };

async function makeUpgrade() {
  const rig = await makeScene();
  const { scene } = rig;
  const { world } = scene;
  /** Changes the records to what a leader of 0.9.0 would have stored. */
  const storeAsBefore = async (change: Partial<KeptVolume>) => {
    const stored = world.leader().process.store.transact((tx) => {
      forgetServices(tx, listRemoved(tx.cluster()));
      tx.update('cluster', { ...tx.cluster(), convertedUpTo: earlierCount });
      for (const volume of tx.list('volume'))
        if (volume.keptFor) tx.update('volume', { ...volume, keptFor: { ...volume.keptFor, ...change } });
      for (const { mayKeep: _, lastSize: __, keptVolumes, ...service } of tx.list('service')) {
        const changed = keptVolumes && { keptVolumes: keptVolumes.map((kept) => ({ ...kept, ...change })) };
        tx.update('service', { ...service, ...changed });
      }
    });
    world.run(stored);
    await world.pass(500);
  };
  return {
    ...rig,
    storeAsBefore,
    /** Lets a new leader start on such records. */
    async upgradeFrom(change: Partial<KeptVolume>) {
      await storeAsBefore(change);
      const old = world.leader();
      old.crash();
      world.run(old.start());
      await scene.waitFor('it is converted', () => world.leader() && scene.view.cluster().convertedUpTo > earlierCount);
      await world.pass(5_000);
    },
  };
}

test.each([
  ['another image has filled', otherImage],
  ['is marked as given up', givenUp],
])('a running task keeps a volume that %s, each time that 0.9.0 has led', async (_, change) => {
  const { scene, deploy, write, read, getTask, upgradeFrom } = await makeUpgrade();
  await deploy(seeded);
  for (const round of ['first', 'second']) {
    await write(round);
    const { id } = getTask();
    await upgradeFrom(change);
    expect(getTask().id).toBe(id);
    expect(await scene.sh('volume ls')).not.toContain('given up');
    await deploy({ ...seeded, environment: { round } });
    expect(read()).toBe(round);
  }
});

test.each([
  ['service stop app_a', 'service start app_a', otherImage],
  ['service stop app_a', 'service start app_a', givenUp],
  ['service scale app_a=0', 'service scale app_a=1', otherImage],
])('a service keeps its volume from "%s" to "%s" with %j', async (before, after, change) => {
  const { scene, deploy, write, read, upgradeFrom } = await makeUpgrade();
  await deploy(seeded);
  await write('text');
  await scene.sh(before);
  await scene.world.pass(10_000);
  await upgradeFrom(change);
  await scene.sh(after);
  expect(read()).toBe('text');
  await scene.sh('stack rm --detach=false app');
  await deploy(seeded);
  expect(read(), "by the cluster's copy of the record").toBe('text');
});

test("a service keeps its volume in the state of a backup that 0.9.0's leader has saved", async () => {
  const { scene, deploy, write, storeAsBefore } = await makeUpgrade();
  await deploy(seeded);
  const name = await write('text');
  await scene.setUpBackups();
  // No task reports after the restore, so only the conversion can correct the records.
  await scene.sh('service stop app_a');
  await storeAsBefore({ ...otherImage, ...givenUp });
  await scene.save();
  await scene.restoreCluster();
  const [{ TsCluster }] = JSON.parse(await scene.sh('service inspect app_a'));
  expect(TsCluster.KeptVolumes).toEqual([{ Name: name, Target: '/d' }]);
  expect(await scene.sh('volume ls')).not.toContain('given up');
});

test('a removed stack does not start without a volume that another image has filled', async () => {
  const { scene, deploy, tryDeploy, write, read, upgradeFrom } = await makeUpgrade();
  await deploy(seeded);
  const name = await write('text');
  await scene.sh('stack rm --detach=false app');
  await upgradeFrom(otherImage);
  expect(await tryDeploy(seeded)).toMatchObject({ code: 1, stderr: expect.stringContaining(name) });
  await deploy({ ...seeded, volumes: ['old:/d'] }, { volumes: { old: { external: true, name } } });
  expect(read()).toBe('text');
});

test('a volume that was given up or deleted stays so', async () => {
  const { scene, deploy, write, read, listKept, upgradeFrom } = await makeUpgrade();
  await deploy(site);
  const name = await write('text');
  await deploy({ image: 'site:2' }, { flags: `--leave-volume ${name}` });
  await deploy(site);
  await upgradeFrom({});
  await scene.sh('service restart app_a');
  expect(read()).toBe('');
  await scene.sh('service stop app_a', `volume rm ${name}`, 'service start app_a');
  const next = await write('next');
  await scene.sh('service stop app_a', `volume rm ${next}`);
  await upgradeFrom({});
  expect(listKept()).toEqual([]);
});

test('a site that has not written yet keeps a first write at its stop', async () => {
  const { deploy, read, writeAtStop, upgradeFrom } = await makeUpgrade();
  await deploy({ ...site, ...routed });
  await upgradeFrom({});
  writeAtStop('last');
  await deploy({ image: 'site:2', ...routed });
  expect(read()).toBe('last');
});
