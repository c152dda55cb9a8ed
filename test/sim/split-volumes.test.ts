/** A task's volumes are on two nodes, and have to be united. */
import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

test.each([
  ['a host port', (port: number) => `--publish mode=host,target=80,published=${port}`],
  ['a large reservation', () => '--reserve-memory 3G'],
])('the room that is booked for %s does not keep a volume from its node', async (_, getFlags) => {
  const scene = await Scene.make();
  const names = ['one', 'two'];
  const mount = (volume: string) => `src=${volume},dst=/${volume}`;
  const onA1 = `--mount ${mount('first')} --constraint node.hostname==a1`;
  for (const [at, name] of names.entries()) await scene.create(name, `${onA1} ${getFlags(9001 + at)} app`);
  await scene.create('earlier', `--mount ${mount('second')} --constraint node.hostname==a2 app`);
  for (const name of [...names, 'earlier']) await scene.runs(name);
  await scene.sh('service stop one two earlier', 'node update --availability pause a1');
  await scene.update('earlier', '--constraint-rm node.hostname==a2');
  for (const name of names) await scene.update(name, `--mount-add ${mount('second')}`);
  // Both must wait, and so have their room booked, before the move can begin.
  await scene.sh('service start -d one two');
  await scene.world.pass(5_000);
  await scene.sh('node update --availability active a1');
  for (const name of names) await scene.runs(name);
  expect(names.map((name) => scene.nodesOf(name))).toEqual([['a1'], ['a1']]);
});
