import { expect, test } from 'vitest';
import { groupByDeadNode } from '../../src/presentation/problem-groups.ts';
import { Scene } from './scene.ts';

test('a dead host with several saved volumes is one card, with one command that brings them all back', async () => {
  const scene = await Scene.make();
  await scene.deploy('files', ['uploads'], 'a1');
  await scene.setUpBackups();
  await scene.sh('backups run');
  await scene.powerOff('a1');
  await scene.waitFor('the tasks wait', () => scene.found('node-down') && scene.found('volume-unavailable'));
  expect(groupByDeadNode(['node-down', 'volume-unavailable'].map((code) => scene.found(code)))).toHaveLength(1);
  const findRestore = () =>
    scene
      .found('node-down')
      .outline.ways.flatMap(({ steps }) => steps)
      .find(({ run }) => run.endsWith('restore --all'));
  expect(findRestore()).toEqual({ run: 'tscluster volume restore --all' });
  expect(await scene.restore('all')).toMatchObject({ Failures: [] });
  for (const name of ['db', 'files']) await scene.runs(name);
  expect(findRestore()).toBeUndefined();
});
