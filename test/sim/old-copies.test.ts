/** The old copies that moves have left, once other files have taken the volume's place. */
import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

const listHolders = (scene: Scene) =>
  scene.world.agents.flatMap(({ name, volumes }) => (volumes.disk.contents.has('data') ? name : []));

/** Leaves old copies on a1 and a2, and the volume on a3. */
async function moveTwice(): Promise<Scene> {
  const scene = await Scene.make();
  await scene.setUpBackups();
  await scene.sh('volume move data a2', 'volume move data a3', 'backups run');
  expect(listHolders(scene)).toEqual(['a1', 'a2', 'a3']);
  return scene;
}

test.each(['a3', 'a4'])('after a restore on %s, a move replaces one, and a prune deletes the others', async (node) => {
  const scene = await moveTwice();
  expect((await scene.restore('data', { force: true, node })).Failures).toEqual([]);
  await scene.runs('db');
  await scene.sh('volume move data a1');
  expect(scene.nodesOf('db')).toEqual(['a1']);
  expect(await scene.sh('volume prune -f')).toContain('data (old copy on a2)');
  expect(listHolders(scene)).not.toContain('a2');
  expect(listHolders(scene)).toContain('a1');
});

test('after an empty start they stay, until the printed command deletes one', async () => {
  const scene = await moveTwice();
  await scene.powerOff('a3');
  scene.burn('a3');
  scene.world.files.giveUp('data', { text: '' });
  await scene.sh('task move --without-data --node a4 db.1');
  await scene.runs('db');
  await scene.sh('volume prune -f');
  expect(listHolders(scene)).toEqual(expect.arrayContaining(['a1', 'a2']));
  const { stderr } = await scene.shell.run('volume move data a1');
  const [command] = /tscluster volume rm --node NODE data/.exec(stderr) ?? expect.fail(stderr);
  await scene.sh(command.replace('NODE', 'a1'), 'volume move data a1');
  expect(scene.nodesOf('db')).toEqual(['a1']);
});
