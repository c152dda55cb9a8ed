/** A scene whose tests write and read the volumes of the service `a` in the stack `app`. */
import { expect } from 'vitest';
import { isLive } from '../../src/tasks/task.ts';
import { Scene } from './scene.ts';

export const data = '/var/lib/postgresql/data';
export const digests = ['a', 'b'].map((digit) => `sha256:${digit.repeat(64)}`);
/** Other names of `seeded:1`. Each shares its tag or its digest with the one before it. */
export const seededNames = [
  'docker.io/library/seeded:1',
  `seeded:1@${digests[0]}`,
  `mirror.test/seeded:stable@${digests[0]}`,
];
/** The `VOLUME`s of each image, with its own files there. */
const images = {
  'site:1': { '/d': '' },
  'site:2': { '/d': '' },
  'site:3': {},
  'other:1': { '/d': '' },
  'seeded:1': { '/d': 'seed 1' },
  'seeded:2': { '/d': 'seed 2' },
  ...Object.fromEntries(seededNames.map((name) => [name, { '/d': 'seed 1' }])),
  [`seeded:1@${digests[1]}`]: { '/d': 'seed 2' },
  'logger:1': { '/var/log/app': '' },
  'redis:7': { '/data': '' },
  'postgres:16': { [data]: '' },
  'postgres:17': { [data]: '' },
  'postgres:18': { '/var/lib/postgresql': '' },
  'elasticsearch:8': {},
};

export async function makeScene() {
  const scene = await Scene.make();
  // These tests write by themselves.
  scene.world.files.started = scene.world.files.step = () => {};
  scene.world.files.isLatest = () => true;
  for (const { volumes } of scene.world.agents)
    for (const [image, declared] of Object.entries(images)) volumes.disk.imageVolumes.set(image, declared);
  const listTasks = () => [...scene.view.tasksOfService(scene.view.serviceByName('app_a').id)];
  const isRunning = ({ id, nodeId }) => nodeId !== '' && scene.host(nodeId).executor.isRunning(id);
  const getTask = (slot?: number) =>
    listTasks().findLast((task) => isLive(task) && isRunning(task) && (slot ?? task.slot) === task.slot);
  const locate = (target: string, task = getTask()) => {
    const { disk } = scene.host(task.nodeId).volumes;
    return { contents: disk.contents, name: disk.findAt(task, target) };
  };
  const put = (text: string, target = '/d', task = getTask()) => {
    const { contents, name } = locate(target, task);
    contents.set(name, text);
    return name;
  };
  const tryDeploy = (a: object, { volumes = {}, flags = '', shell = scene.shell } = {}) =>
    shell.run(`stack deploy --resolve-image never ${flags} -c - app`, JSON.stringify({ services: { a }, volumes }));
  return {
    scene,
    getTask,
    put,
    tryDeploy,
    async deploy(a: object, options = {}) {
      const { code, stderr } = await tryDeploy(a, options);
      expect(code, stderr).toBe(0);
      return stderr;
    },
    /** Returns the volume's name, once the node has had time to report the write. */
    async write(text: string, target = '/d', task = getTask()) {
      const name = put(text, target, task);
      await scene.world.pass(3_000);
      return name;
    },
    read(target = '/d', task = getTask()) {
      const { contents, name } = locate(target, task);
      return name === undefined ? undefined : (contents.get(name) ?? '');
    },
    getService: () => scene.view.serviceByName('app_a'),
    readOrder: async () => JSON.parse(await scene.sh('service inspect app_a'))[0].Spec.UpdateConfig.Order,
    /** Lets the running task write its first file when it is told to stop. */
    writeAtStop(text: string, task = getTask()) {
      const { executor } = scene.host(task.nodeId);
      executor.trap(task.id, () => (put(text, '/d', task), executor.exit(task.id, 0)));
    },
    listKept: () => [...scene.view.list('volume')].flatMap(({ id, keptFor }) => (keptFor ? id : [])),
    /** Runs the commands of a refusal. `change` takes the place of its comment. */
    async follow(refusal: string, change: () => Promise<unknown>) {
      for (const line of refusal.match(/(?<=^ +)(tscluster|#) .*/gm)) {
        const [first, second] = line.split(' | ');
        if (line.startsWith('#')) await change();
        else if (second === undefined) await scene.sh(line);
        else await scene.shell.ok(second, (await scene.shell.run(first)).stdout);
      }
    },
  };
}

export const site = { image: 'site:1' };
export const routed = { 'x-routes': ['a.test:80,tls=off'] };
