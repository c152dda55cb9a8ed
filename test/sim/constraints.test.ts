/** A node that stops meeting a constraint, as its user sees it. */
import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

// A task that is older than its constraint serves on while its successor waits.
test.each([
  ['newer', '--force', undefined],
  ['older', '', 'a1'],
])('a lost label is forecast and named, and the advice keeps the data of a task that is %s', async (_, force, at) => {
  const scene = await Scene.make();
  const constraint = "'node.labels.disk == ssd'";
  await scene.sh('node update --label-add disk=ssd a1');
  await scene.update('db', `${force} --constraint-add ${constraint} --constraint-add node.role==worker`);
  await scene.create('web', `--constraint ${constraint} good`);
  await scene.runs('web');
  await scene.world.pass(15_000);
  expect(await scene.sh('node update --label-add other=1 a1')).toBe('a1\n');
  for (const flag of ['--dry-run', '']) {
    const said = await scene.sh(`node update ${flag} --label-rm disk a1`);
    expect(said).toContain(`db will stop on node a1, which does not meet its constraint ${constraint}.`);
    expect(said).toMatch(/db.1 will stop and wait[^]*web.1 will stay pending/);
    expect(said).not.toContain('--without-data');
  }
  await scene.waitFor(
    'both wait',
    () => scene.found('no-node') && scene.found('volume-unavailable') && scene.at() === at,
  );
  expect(scene.found('no-node').text).toContain(`no available node meets its constraint ${constraint}`);
  const { text } = scene.found('volume-unavailable');
  expect(text).toContain(`(it does not meet the constraint ${constraint})`);
  expect(text).not.toContain('--without-data');
  await scene.sh(/tscluster [^;]*/.exec(text)[0]);
  await scene.waitFor('the wait ends', () => !scene.found('volume-unavailable'));
  await scene.expectData();
});

test('a change of role warns of each service that it stops, and goes ahead', async () => {
  const scene = await Scene.make();
  await scene.create('each', '--mode global --constraint node.role==worker good');
  await scene.runs('each', 5);
  for (const line of [
    'update --dry-run --role manager a2',
    'update --role manager --availability pause a3',
    'promote a2',
  ])
    expect(await scene.sh(`node ${line}`)).toMatch(/WARNING: each will stop on node a\d, .* 'node.role==worker'/);
  await scene.runs('each', 3);
  await scene.create('boss', '--constraint node.role==manager --constraint node.id==a2 good');
  await scene.runs('boss');
  expect(await scene.sh('node demote a2')).toMatch(/demoted[^]*boss will stop on node a2, .* 'node.role==manager'\./);
  await scene.runs('boss', 0);
});
