/** `backups rm` and `volume restore --as`, from the command line to the disks and the repository. */

import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import * as holders from '../../src/manager/backups/holders.ts';
import { Scene } from './scene.ts';

// A real manager has an agent that answers. The simulated ones have none.
beforeAll(() => {
  const { askForHolders } = holders;
  vi.spyOn(holders, 'askForHolders').mockImplementation(async (context, name) => {
    const { holding, silent } = await askForHolders(context, name);
    return { holding, silent: silent.filter(({ role }) => role !== 'manager') };
  });
});
afterAll(() => vi.restoreAllMocks());

/** `db` runs on a1 with `data`, and `shop` on a2 with `files`. Both have two backups. */
async function withBackups(): Promise<Scene> {
  const scene = await Scene.make();
  await scene.deploy('shop', ['files'], 'a2');
  await scene.setUpBackups();
  await scene.save();
  await scene.save();
  return scene;
}

async function deleteShop(scene: Scene, flags = ''): Promise<void> {
  await scene.sh('service rm shop');
  await scene.world.pass(20_000);
  scene.world.files.giveUp('files', { text: '' });
  await scene.sh(`volume rm ${flags} files`);
}

async function withDeletedVolume(): Promise<Scene> {
  const scene = await withBackups();
  await deleteShop(scene);
  return scene;
}

/** Runs a command that has to fail without a change to the repository. */
async function expectRefusal(scene: Scene, line: string, why: string | RegExp): Promise<void> {
  const before = scene.repository.snapshots;
  expect(await scene.shell.run(line)).toMatchObject({ code: 1, stderr: expect.stringMatching(why) });
  expect(scene.repository.snapshots).toEqual(before);
}

async function begin(scene: Scene, method: string, work: object): Promise<void> {
  expect(await scene.call(method, { work })).toBe('');
}

const erasure = { kind: 'erase', volume: 'files', force: true };
const listSaved = ({ repository }: Scene) => repository.snapshots.filter(({ path }) => path === '/volume-files.tar');

describe('backups rm', () => {
  test("erases the volume, also from a cut run, and keeps all else and another cluster's", async () => {
    const scene = await withDeletedVolume();
    const { repository } = scene;
    const [saved] = listSaved(scene);
    repository.add({ ...saved, tags: saved.tags.map((tag) => tag.replace(/^run=.*/, 'run=cut')) }, Buffer.of());
    const foreign = repository.add({ ...saved, host: 'tscluster-other' }, Buffer.of());
    const others = repository.snapshots.filter(({ path }) => path !== saved.path);
    await expectRefusal(scene, 'backups rm files', /has 3 backups.*add --force/);
    expect(await scene.sh('backups rm -f files')).toMatch(/erased files from the backups.*another cluster/s);
    expect(repository.snapshots).toEqual([...others, foreign]);
    await expectRefusal(scene, 'backups rm -f files', 'no backup of this cluster has a volume "files"');
    expect(await scene.sh('backups check')).toContain('is whole');
    repository.snapshots = repository.snapshots.filter(({ path }) => path !== '/volume-data.tar');
    await expectRefusal(scene, 'backups check', 'has lost 1 snapshot');
  });

  test('keeps the backups of volumes whose names contain the erased one', async () => {
    const scene = await withBackups();
    const names = ['files2', 'old_files'];
    await scene.deploy('blog', names, 'a3');
    await scene.save();
    await deleteShop(scene);
    await scene.sh('backups rm -f files');
    expect(['files', ...names].map((name) => scene.repository.archives(name).length)).toEqual([0, 1, 1]);
  });

  test('asks at a terminal, and erases only after a yes', async () => {
    const scene = await withDeletedVolume();
    const answer = async (text: string) => {
      const screen = { isTTY: true, write: () => {} };
      const terminal = { isTTY: true, read: () => [Buffer.from(text)], size: () => undefined };
      const { code } = await scene.shell.run('backups rm files', '', { stdout: screen, stderr: screen, terminal });
      return [code, listSaved(scene).length];
    };
    expect([await answer('\n'), await answer('y\n')]).toEqual([
      [1, 2],
      [0, 0],
    ]);
  });

  test('refuses a volume that a service names, a node has, or a template may mean', async () => {
    const scene = await withBackups();
    await expectRefusal(scene, 'backups rm -f files', 'it is named by shop');
    await scene.sh('service rm shop');
    await scene.world.pass(20_000);
    await expectRefusal(scene, 'backups rm -f files', /on node a2.*volume rm files/);
    scene.world.files.giveUp('files', { text: '' });
    await scene.sh('volume rm files');
    await scene.create('slots', '--replicas 0 --mount source=fil{{.Task.Slot}},target=/d app');
    await expectRefusal(scene, 'backups rm -f files', 'it is named by slots');
    await scene.sh('service rm slots');
    scene.host('a3').volumes.disk.import('files', 'without a claim');
    await expectRefusal(scene, 'backups rm -f files', 'on node a3');
  });

  test('refuses while a node is down whose copy the store has forgotten, until that node is removed', async () => {
    const scene = await withBackups();
    await scene.powerOff('a2');
    await deleteShop(scene, '--force');
    await expectRefusal(scene, 'backups rm -f files', 'node a2 may have it, but no answer');
    await scene.remove('a2');
    await scene.sh('backups rm -f files');
    expect(listSaved(scene)).toEqual([]);
  });

  test('refuses a volume that was lost with its node, until it is deleted', async () => {
    const scene = await withBackups();
    await scene.powerOff('a2');
    await scene.remove('a2');
    await scene.sh('service rm shop');
    await expectRefusal(scene, 'backups rm -f files', /counts as lost.*volume rm files/);
    await scene.sh('volume rm files', 'backups rm -f files');
  });

  test('refuses beside an unreadable snapshot, during a backup, and in a restored cluster', async () => {
    const scene = await withDeletedVolume();
    scene.repository.unreadable.add(listSaved(scene)[0].id);
    await expectRefusal(scene, 'backups rm -f files', 'cannot read the snapshot');
    scene.repository.unreadable.clear();
    scene.repository.fault = 'stalls';
    const job = await scene.begin({ kind: 'run' });
    await expectRefusal(scene, 'backups rm -f files', 'a backup is under way');
    scene.repository.fault = undefined;
    await scene.end(job);
    await scene.restoreCluster();
    await expectRefusal(scene, 'backups rm -f files', 'this cluster was restored');
  });

  test('fails if the storage keeps the data, and a later leader finishes without the snapshots', async () => {
    const scene = await withDeletedVolume();
    scene.repository.pruning = 'fails';
    expect(await scene.shell.run('backups rm -f files')).toMatchObject({ code: 1, stdout: '' });
    expect([listSaved(scene), scene.repository.hasUnusedData]).toEqual([[], true]);
    scene.repository.pruning = undefined;
    await scene.elect();
    await scene.world.pass(20_000);
    await scene.sh('backups rm -f files');
    expect(scene.repository.hasUnusedData).toBe(false);
  });

  test('keeps backups and checks away, and gives way to a restore', async () => {
    const scene = await withDeletedVolume();
    scene.repository.pruning = 'stalls';
    await begin(scene, 'backups.erase', erasure);
    await scene.until('the prune has begun', () => scene.repository.hasUnusedData);
    for (const line of ['backups run', 'backups check', 'volume restore --as copy data'])
      await expectRefusal(scene, line, 'an erasure is under way');
    expect((await scene.restore('data', { force: true })).Failures).toEqual([]);
    scene.repository.pruning = undefined;
    await scene.sh('backups rm -f files');
    expect(scene.repository.hasUnusedData).toBe(false);
  });
});

describe('volume restore --as', () => {
  const read = (scene: Scene, host: string, volume: string) => scene.host(host).volumes.disk.contents.get(volume);
  const describeDb = (scene: Scene) => [
    scene.host('a1').executor.running(),
    scene.view.serviceByName('db'),
    scene.view.get('backup', 'data'),
    scene.view.get('node', 'a1').claims.find(({ volume }) => volume === 'data'),
  ];

  test('makes a new volume beside the running one, which stays as it is, and a service finds it', async () => {
    const scene = await withBackups();
    const [first, second] = scene.repository.archives('data');
    const before = describeDb(scene);
    expect(await scene.sh('volume restore --as copy data')).toContain('restored data as copy on node a1');
    await scene.sh(`volume restore --as older --at ${scene.repository.runs[0].id} --node a3 data`);
    expect([read(scene, 'a1', 'copy'), read(scene, 'a3', 'older')]).toEqual([second.text, first.text]);
    expect(describeDb(scene)).toEqual(before);
    expect([scene.view.get('backup', 'copy'), scene.view.cluster().volumeHolds]).toEqual([undefined, undefined]);
    scene.world.files.giveUp('older', { text: first.text });
    await scene.create('reader', '--mount source=older,target=/d app');
    await scene.runs('reader');
    expect(scene.nodesOf('reader')).toEqual(['a3']);
    await scene.expectData();
  });

  test('refuses each name that is not new, and the flags of a restore in place', async () => {
    const scene = await withBackups();
    await scene.sh('volume create made');
    await scene.create('slots', '--replicas 0 --mount source=d-{{.Task.Slot}},target=/d app');
    scene.host('a3').volumes.disk.import('stray', 'its own');
    scene.host('a4').volumes.disk.import('away', 'its own');
    await scene.world.pass(20_000);
    await scene.powerOff('a4');
    for (const name of ['files', 'made', 'd-2', 'stray', 'away'])
      await expectRefusal(scene, `volume restore --as ${name} data`, 'is not new');
    for (const [flags, why] of [
      ['--as data data', 'needs a new name'],
      ['--as ../x data', 'invalid characters'],
      ["--as '' data", '--as is empty'],
      ['--as copy --all', 'not --all'],
      ['--as copy --force data', 'takes no --force'],
      ['--as copy --partial data', 'takes no --partial'],
      ['--as copy nothing', 'no backup of this cluster'],
    ])
      await expectRefusal(scene, `volume restore ${flags}`, why);
    expect([...scene.host('a1').volumes.disk.contents.keys()]).toEqual(['data']);
  });

  test('takes a deleted volume, and one whose node is down, whose service goes on waiting', async () => {
    const scene = await withDeletedVolume();
    await scene.powerOff('a1');
    await scene.sh('volume restore --as one files', 'volume restore --as two data');
    await scene.world.pass(10_000);
    expect(scene.nodesOf('db')).toEqual([]);
    expect(scene.world.agents.filter(({ name }) => read(scene, name, 'two') !== undefined)).toHaveLength(1);
  });

  test('leaves no volume and no lock after a damaged backup or a lost leader, and then works', async () => {
    const scene = await withBackups();
    const running = scene.host('a1').executor.running();
    scene.repository.fault = 'damaged';
    await expectRefusal(scene, 'volume restore --as copy data', 'no files were changed');
    scene.repository.fault = undefined;
    // The whole restore may take less than the moment that `begin` lets pass.
    const work = { kind: 'restore', volume: 'data', name: 'copy' };
    scene.world.run(scene.world.leader().process.manager.backend.call('backups.restoreAs', { work }));
    await scene.until('the volume is locked', () => scene.view.cluster().volumeHolds);
    scene.repository.fault = 'stalls';
    await scene.elect();
    scene.repository.fault = undefined;
    await scene.until('the lock has ended', () => !scene.view.cluster().volumeHolds);
    expect(read(scene, 'a1', 'copy')).toBeUndefined();
    await scene.sh('volume restore --as copy data');
    expect(scene.host('a1').executor.running()).toEqual(running);
  });
});
