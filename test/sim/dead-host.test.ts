import { expect, test } from 'vitest';
import { minuteText } from '../../src/lib/text.ts';
import { groupByDeadNode } from '../../src/model/problem-groups.ts';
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

test('doctor and the chat name the outage and its start before they offer to remove the dead host', async () => {
  const scene = await Scene.make();
  await scene.setUpReceiver();
  await scene.powerOff('a1');
  await scene.waitFor('a message', () => scene.messages.length > 0);
  const { since } = scene.view.get('node', 'a1').status;
  // The task that waits is created when the node is down, and cannot have waited before that.
  const { createdAt } = [...scene.view.tasksOfService(scene.view.serviceByName('db').id)].at(-1).meta;
  expect(createdAt - since).toBeLessThan(1_000);
  expect(['node-down', 'volume-unavailable'].map((code) => scene.found(code).since)).toEqual([since, createdAt]);
  const order = /db\.1 is waiting for node a1.*start node a1.*--without-data.*node a1 is down.*node rm a1/s;
  let shown = '';
  const stdout = { isTTY: true, columns: 200, write: (part: string) => (shown += part) };
  await scene.shell.run('doctor', undefined, { stdout });
  const piped = (await scene.shell.run('doctor')).stdout;
  for (const text of [shown, piped, scene.messages[0]]) expect(text).toMatch(order);
  expect(shown).toContain('(it is down)\n  It began about a minute ago\n');
  expect(scene.messages[0]).toContain(`critical: node a1 is down\nsince ${minuteText(since)}\n`);
  expect(piped).toMatch(
    /\nCritical:\n\[volumes\] db\.1 .*\n {2}a1# systemctl start tscluster\n\n\[nodes\] node a1 is down\. /,
  );
});
