/** What `inspect` adds from the container's image, and for whom. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { imageDetailsCharsMax } from '../../model/messages/image.ts';
import { runContainer, taskId } from '../testing/container.ts';
import { World } from '../testing/remote.ts';

const image = {
  ...{ entrypoint: ['init'], command: ['serve', '-v'], env: ['PATH=/bin', 'MODE=image', 'KEY=built-in'] },
  ...{ user: '1000', workingDir: '/app', stopSignal: 'SIGQUIT', exposedPorts: ['80/tcp'] },
  labels: { vendor: 'image', tier: 'image' },
};

let world: World;
let executor: Awaited<ReturnType<typeof runContainer>>;
beforeEach(async () => {
  world = await World.make();
  executor = await runContainer(world.api);
  executor.readImage = async () => image;
});
afterEach(() => world.close());

const changeTask = (change: (task) => object) =>
  world.api.node.store.transact((tx) => tx.update('task', change(tx.get('task', taskId))));
const inspect = async () => (await world.api.get(`/containers/${taskId}/json`)).body;

test.each([
  [{}, { Path: 'init', Args: ['serve', '-v'], Config: { Entrypoint: ['init'], Cmd: ['serve', '-v'], Env: image.env } }],
  [{}, { Config: { User: '1000', WorkingDir: '/app', StopSignal: 'SIGQUIT', ExposedPorts: { '80/tcp': {} } } }],
  [{ Args: ['work'] }, { Path: 'init', Args: ['work'], Config: { Entrypoint: ['init'], Cmd: ['work'] } }],
  [{ Command: ['sh'] }, { Path: 'sh', Args: [], Config: { Entrypoint: ['sh'], Cmd: null } }],
  [
    { Command: [''], Args: ['work'] },
    { Path: 'work', Args: [] },
  ],
  [{ Env: ['MODE=own', 'KEY'] }, { Config: { Env: ['MODE=own', 'KEY', 'PATH=/bin'] } }],
  [{ Labels: { tier: 'own' } }, { Config: { Labels: { vendor: 'image', tier: 'own' } } }],
  [{ User: '0', Dir: '/', StopSignal: 'SIGINT' }, { Config: { User: '0', WorkingDir: '/', StopSignal: 'SIGINT' } }],
  [{ Healthcheck: { Test: ['NONE'] } }, { Path: 'init' }],
])('a task with %j has the rest from its image', async (own, expected) => {
  await changeTask((task) => ({ ...task, spec: { ContainerSpec: { Image: 'busybox', ...own } } }));
  expect(await inspect()).toMatchObject(expected);
});

test.each([
  ['has a runtime without images', undefined],
  ['cannot read the image', () => Promise.reject(new Error('containerd is down'))],
  ['has too large a config', async () => ({ ...image, env: ['A'.repeat(imageDetailsCharsMax)] })],
])('a node that %s still tells the results of health checks', async (_what, readImage) => {
  Object.assign(executor, { readImage, healthLogs: new Map([[taskId, { failingStreak: 2, results: [] }]]) });
  expect(await inspect()).toMatchObject({ Path: '', Config: { Env: [] }, State: { Health: { FailingStreak: 2 } } });
});

test('full access sees all of the image, read-only access its labels, and limited access nothing', async () => {
  const labels = { 'com.docker.stack.namespace': 'shop' };
  await changeTask((task) => ({ ...task, serviceName: 'shop_web', serviceLabels: labels }));
  const [full, reader, limited] = [
    await world.give('full', false),
    await world.give('reader', true),
    await world.give('limited', false, { Stacks: ['shop'], Grants: [] }),
  ];
  const see = async (who) => {
    const { status, text } = await world.ask(who, `GET /containers/${taskId}/json`);
    return [status, ['vendor', 'built-in', 'serve', '80/tcp', '/app'].filter((word) => text.includes(word))];
  };
  expect(await see(full)).toEqual([200, ['vendor', 'built-in', 'serve', '80/tcp', '/app']]);
  expect(await see(reader)).toEqual([200, ['vendor']]);
  expect(await see(limited)).toEqual([200, []]);
});

test('limited access learns only its own services from an alias', async () => {
  await world.api.node.addNetwork('lan');
  const TaskTemplate = { ContainerSpec: { Image: 'a' }, Networks: [{ Target: 'lan', Aliases: ['my_db'] }] };
  for (const stack of ['bank', 'shop'])
    await world.api.service({ Name: `${stack}_db`, Labels: { 'com.docker.stack.namespace': stack }, TaskTemplate });
  const limited = await world.give('limited', false, { Stacks: ['shop'], Grants: [] });
  const { text } = await world.ask(limited, 'GET /containers/my_db/json');
  expect(JSON.parse(text).message).toBe('No such container: my_db: did you mean shop_db?');
});
