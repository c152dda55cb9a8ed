/** `service explain` leads to the cause of a first mistake. */
import { expect, test } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { Scene } from './scene.ts';

const route = '--route a.test:8000,tls=off';

async function explainOnTerminal(scene: Scene, name: string): Promise<string> {
  let shown = '';
  const screen = { isTTY: true, columns: 80, write: (part) => (shown += part) };
  await scene.shell.run(`service explain ${name}`, undefined, { stdout: screen });
  return shown;
}

test.each(['start-first', 'stop-first'])(
  'after a mistyped tag (%s), the rejected task comes first, and the healthy ones last',
  async (order) => {
    const scene = await Scene.make();
    for (const { executor } of scene.world.agents)
      executor.failImage('good:1.277', new ClusterError('not_found', 'No such image: good:1.277'));
    await scene.create('web', `--replicas 4 --update-order ${order} --update-failure-action rollback good`);
    await scene.runs('web', 4);
    await scene.update('web', '--image good:1.277');
    await scene.waitFor('it is rolled back', () => scene.found('rolled-back'));
    for (const shown of [await scene.sh('service explain web'), await explainOnTerminal(scene, 'web')]) {
      const [head, , label, task, end] = shown.split('\n');
      expect([head, label]).toEqual(['web (replicated): 4 of 4 running', 'Last failure:']);
      expect(task).toMatch(/^ {2}web\.\d \(\w+\): rejected on a\d, .* ago$/);
      expect(end).toMatch(/Ended: it was rejected: No such image: good:1\.277/);
      expect(shown).toMatch(/\nNow:\n.*Why there/s);
    }
  },
);

test.each([
  ['keeps crashing', '--replicas 2', 'crash-loop', /keeps failing\n/],
  ['is not restarted', '--restart-condition none', 'given-up', /as the restart policy says \(none\)\n/],
])('a service that %s has its exit code said once, at the top', async (_, flags, code, finding) => {
  const scene = await Scene.make();
  await scene.create('web', `${flags} bad`);
  await scene.waitFor('it has failed', () => scene.found(code));
  for (const shown of [await scene.sh('service explain web'), await explainOnTerminal(scene, 'web')]) {
    expect(shown).toMatch(/^.*\n\nLast failure:\n.* failed on .*\n.*non-zero exit \(1\)\n +Last output:/);
    expect(shown.match(/non-zero exit/g)).toHaveLength(1);
    expect(shown).toMatch(finding);
  }
  const { Findings } = JSON.parse(await scene.sh('service explain --format json web'));
  expect(Findings[0]).toMatch(/: task: non-zero exit \(1\)$/);
});

test('the closed port of a new route is named at once, and once when the site counts as down', async () => {
  const scene = await Scene.make();
  await scene.create('web', `--replicas 2 ${route} good`);
  await scene.create('right', '--route b.test:80,tls=off good');
  await scene.runs('web', 2);
  await scene.world.pass(2_000);
  expect(scene.found('site-down')).toBeUndefined();
  expect(await scene.sh('service explain web')).toContain('No task accepts a.test, because port 8000 is closed');
  expect(await scene.sh('service explain right')).not.toContain('closed');
  await scene.waitFor('it is down', () => scene.found('site-down'));
  expect((await scene.sh('service explain web')).match(/port 8000 is closed/g)).toHaveLength(1);
});

test('a task that waits for its data says so in one sentence', async () => {
  const scene = await Scene.make();
  await scene.powerOff('a1');
  await scene.sh('service update -d --force db');
  await scene.waitFor('it waits', () => scene.found('volume-unavailable'));
  await scene.world.pass(5_000);
  expect(await scene.sh('task explain db.1')).toMatch(/pending for .*\n {2}Reason: waiting for node a1, which has/);
});
