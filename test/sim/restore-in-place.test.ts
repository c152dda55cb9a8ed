/** A restore in place goes back to what was asked for, and keeps the containers that fit it. */
import { expect, test } from 'vitest';
import { Run, specOf, withDb } from './run.ts';

const listRunning = (run: Run) => run.world.agents.flatMap(({ executor }) => executor.running()).sort();
const listImages = (run: Run) =>
  listRunning(run).map((id) => run.view.get('task', id)?.spec.ContainerSpec.Image ?? 'unknown');

function withImage(spec: ReturnType<typeof specOf>, Image: string) {
  const { TaskTemplate } = spec;
  return { ...spec, TaskTemplate: { ...TaskTemplate, ContainerSpec: { ...TaskTemplate.ContainerSpec, Image } } };
}

/** Lets every container crash, and waits for their successors. */
async function crashAll(run: Run): Promise<void> {
  const before = listRunning(run);
  for (const { executor } of run.world.agents) for (const id of executor.running()) executor.exit(id, 1);
  await run.until('all run again', () => listRunning(run).length === before.length);
  await run.world.pass(10_000);
}

test.each([1, 2, 3])('containers that have started since the backup with its spec run on (seed %i)', async (seed) => {
  const run = new Run(seed);
  await run.world.setUp();
  await run.call('network.create', { spec: { Name: 'net', Labels: {}, Driver: 'overlay' } });
  const Networks = [{ Target: run.view.networkByName('net').id }];
  const onNet = (spec) => ({ ...spec, TaskTemplate: { ...spec.TaskTemplate, Networks } });
  await run.put(onNet(specOf('db')));
  await run.put(onNet(specOf('web', [], [], { Mode: { Replicated: { Replicas: 3 } } })));
  await run.put(specOf('probe', [], [], { Mode: { Global: {} } }));
  const restore = await run.backUp();
  // A label raises the service's version, and replaces no task.
  await run.put(onNet(specOf('db', ['data'], [], { Labels: { team: 'shop' } })));
  await crashAll(run);
  const running = listRunning(run);
  await restore({ inPlace: true });
  await run.world.pass(60_000);
  expect(listRunning(run)).toEqual(running);
  const addresses = running.flatMap((id) => run.view.get('task', id).attachments?.[0].addresses ?? []);
  expect(addresses.length).toBeGreaterThanOrEqual(4);
  expect([...new Set(addresses)]).toEqual(addresses);
  // The next update has the number that the label had.
  await run.put(onNet(withImage(specOf('db'), 'registry.example/db:2')), 20_000);
  expect(listImages(run).filter((image) => image.endsWith(':2'))).toHaveLength(1);
});

test('an earlier image never starts on data that a later one has had, and a service without data goes back', async () => {
  const run = await withDb();
  await run.put(specOf('web', []));
  const [earlier] = [...run.view.tasksOfService(run.view.serviceByName('db').id)].filter(({ id }) =>
    listRunning(run).includes(id),
  );
  const restore = await run.backUp();
  await run.put(withImage(specOf('db'), 'registry.example/db:2'), 20_000);
  await run.put(withImage(specOf('web', []), 'registry.example/db:2'), 20_000);
  const home = run.at();
  await restore({ inPlace: true });
  await run.world.pass(60_000);
  expect(run.view.serviceByName('db').stopped).toBe(true);
  expect([run.at(), run.host(home).executor.starts(earlier.id)]).toEqual([undefined, 1]);
  expect(listImages(run).filter((image) => !image.includes('/app:'))).toEqual(['registry.example/db:1']);
  await run.put(withImage(specOf('db'), 'registry.example/db:2'));
  expect(await run.call('service.act', { of: 'service', id: run.view.serviceByName('db').id, verb: 'start' })).toBe('');
  await run.until('it has its data again', () => run.at() === home);
});

test('a service whose volume has moved since the backup ends on the newest copy', async () => {
  const run = await withDb();
  const restore = await run.backUp();
  await run.move('a2');
  await run.until('it has moved', () => run.at() === 'a2');
  await run.world.pass(20_000);
  await restore({ inPlace: true });
  await run.world.pass(90_000);
  expect(run.at()).toBe('a2');
});
