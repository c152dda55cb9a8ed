/** What a waiting write may do to data and to pushed images. */
import { expect, test } from 'vitest';
import { usersByReference } from '../../../src/images/cluster-images.ts';
import { afterMigration, describeMigration } from './migrated-stack.ts';
import { describeServer, Rig } from './rig.ts';

const mount = (name: string) => ({ Type: 'volume', Source: `shop_${name}`, Target: `/${name}` });
const placeOn = (host: string) => ({ placement: { constraints: [`node.hostname==${host}`] } });

/** Lets the turn come while the volumes' node is silent, so that each of them may have files. */
async function passTurn(rig: Rig): Promise<string> {
  await rig.world.pass(5_000);
  await rig.setPower(rig.world.agents[0], false);
  await rig.world.pass(45_000);
  return rig.getService('web').spec.TaskTemplate.ContainerSpec.Image;
}

/** Deploys `web:2`, which leaves the volume `files` with the user's consent, and has to wait. */
async function openWaiting(): Promise<Rig> {
  const migrate = describeMigration({ restart: 'no', deploy: placeOn('a2') });
  const web = describeServer('web:1', { ...afterMigration, volumes: ['files:/files'], deploy: placeOn('a1') });
  const rig = await Rig.open({ migrate, web }, 0, 1, { volumes: { files: {} } });
  rig.services.web.volumes = undefined;
  const { code, text } = await rig.deploy({ migrate: 'long:2', web: 'web:2' }, '-d --leave-volume shop_files');
  expect(code, text).toBe(0);
  return rig;
}

test('the consent of the deploy still counts in its turn, and the image has a user meanwhile', async () => {
  const rig = await openWaiting();
  expect(usersByReference(rig.store.view).get('web:2')).toEqual(new Set(['shop_web']));
  expect(await passTurn(rig)).toBe('web:2');
});

/** An automatic rollback changes the mounts in this way, past the waiting spec. */
function addVolume(rig: Rig): void {
  rig.world.run(
    rig.store.transact((tx) => {
      const web = tx.serviceByName('shop_web');
      const ContainerSpec = { ...web.spec.TaskTemplate.ContainerSpec, Mounts: ['files', 'other'].map(mount) };
      const spec = { ...web.spec, TaskTemplate: { ...web.spec.TaskTemplate, ContainerSpec } };
      tx.update('service', { ...web, spec, specVersion: web.specVersion + 1 });
    }),
  );
}

test('a volume that the service has got since the plan is not left without consent', async () => {
  const rig = await openWaiting();
  addVolume(rig);
  const image = await passTurn(rig);
  const { text } = rig.getService('web').next?.failure ?? {};
  expect([image, text]).toEqual(['web:1', expect.stringContaining('shop_other')]);
  expect(text).not.toContain('shop_files');
});

test('a write that is refused in its turn fails the command and the entry with that reason', async () => {
  const rig = await openWaiting();
  const { clock, agents } = rig.world;
  clock.timer(3_000, () => addVolume(rig));
  clock.timer(5_000, () => agents[0].powerOff());
  const { code, text } = await rig.deploy({ web: 'web:3' }, '--leave-volume shop_files');
  expect([code, text]).toEqual([1, expect.stringMatching(/shop_web: Error: .*shop_other/s)]);
  expect(await rig.read('stack history --format {{.Outcome}} shop')).toMatch(
    /^failed: shop_web: .*shop_other.*\nunfinished/,
  );
});

test('a write starts no second database server on a volume that another has taken meanwhile', async () => {
  const folder = '/var/lib/postgresql/data';
  const db = describeServer('postgres:16', afterMigration);
  const rig = await Rig.open({ migrate: describeMigration({ restart: 'no' }), db }, 0, 1, { volumes: { data: {} } });
  rig.services.db.volumes = [`data:${folder}`];
  expect((await rig.deploy({ migrate: 'long:2', db: 'postgres:17' }, '-d')).code).toBe(0);
  await rig.run(`service create --no-resolve-image --name other --mount src=shop_data,dst=${folder} postgres:18`);
  await rig.world.pass(45_000);
  expect(rig.listRunning()).toEqual(['postgres:16', 'postgres:18']);
  expect(rig.getService('db').next.failure.text).toContain('two database servers');
});
