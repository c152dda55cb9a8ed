import { expect, test } from 'vitest';
import { TaskState } from '../../model/task-state.ts';
import { reported } from '../../tasks/report.ts';
import { outputsMax } from './outputs.ts';
import { World } from './testing/world.ts';

test("output is bounded for each task and in all, and a large service does not displace another's", async () => {
  const world = new World();
  await world.cluster(5);
  await world.node('n1');
  await world.start();
  const output = { log: `${'€'.repeat(9_000)}!\n` };
  for (const [name, Replicas] of Object.entries({ db: 1, web: outputsMax + 5 })) {
    await world.spec(name, { Mode: { Replicated: { Replicas } } });
    await world.store.batch(world.tasks(name), (tx, task) =>
      tx.update('task', reported(task, { ...task.status, state: TaskState.failed, output }, tx.now)),
    );
    await world.advance(100);
  }
  const logs = (name: string) => world.tasks(name).flatMap((task) => task.output?.log ?? []);
  expect(logs('db')).toEqual([`${'€'.repeat(4_095)}!`]);
  expect(logs('web')).toHaveLength(outputsMax - 1);
  expect(world.tasks().filter(({ status }) => 'output' in status)).toEqual([]);
});
