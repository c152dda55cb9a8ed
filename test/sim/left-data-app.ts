/** The stack `app` in a simulated cluster, for the tests of what a write may leave. */
import { expect } from 'vitest';
import { parse } from 'yaml';
import { isLive } from '../../src/tasks/task.ts';
import { Scene } from './scene.ts';

export const pg = '/var/lib/postgresql/data';
/** The `VOLUME`s of each image, with its own files there. */
const images = {
  'site:1': { '/d': '' },
  'site:2': { '/d': '' },
  'site:3': {},
  'seeded:1': { '/d': 'seed 1' },
  'seeded:2': { '/d': 'seed 2' },
  'nested:1': { '/b/d': 'seed 1' },
  'nested:2': { '/b/d': 'seed 2' },
  'postgres:17': { [pg]: '' },
  'postgres:18': { '/var/lib/postgresql': '' },
};
export const site = { image: 'site:1' };
export const plain = (...mounts: unknown[]) => ({ image: 'site:3', volumes: mounts });
export const db = (mount?: string, more = {}) => ({ image: 'postgres:17', volumes: mount ? [mount] : [], ...more });
export const bind = (source: string, target = '/d') => ({ type: 'bind', source, target, 'x-mount': 'bind' });
export const on = (hostname: string) => ({ deploy: { placement: { constraints: [`node.hostname==${hostname}`] } } });

/** Reads the mount and the top-level entry with which a deploy's refusal keeps the files. */
export function readKeeping(stderr: string): { mount: object; named: object } {
  const [, line, entry = '{}'] =
    /^ +- (\{.*?\}) {2}# \w+ keeps its files(?:.*top-level volumes: (.*))?/m.exec(stderr) ?? expect.fail(stderr);
  return { mount: parse(line), named: { d: {}, e: {}, ...parse(entry) } };
}

export function readFlags(stderr: string): string {
  return (stderr.match(/--leave-volume [^\s,]+/g) ?? expect.fail(stderr)).join(' ');
}

export async function makeApp() {
  const scene = await Scene.make();
  const { world } = scene;
  // These tests write and read the files themselves.
  world.files.started = world.files.step = () => {};
  world.files.isLatest = () => true;
  for (const { volumes } of world.agents) {
    for (const [image, declared] of Object.entries(images)) volumes.disk.imageVolumes.set(image, declared);
    for (const path of ['/srv', '/srv/old', '/srv/new', '/etc/localtime']) volumes.paths.add(path);
  }
  const runs = ({ id, nodeId }) => nodeId !== '' && scene.host(nodeId).executor.isRunning(id);
  const tasks = (name = 'app_a') =>
    [...scene.view.tasksOfService(scene.view.serviceByName(name).id)].filter((one) => isLive(one) && runs(one));
  const disk = (nodeId: string) => scene.host(nodeId).volumes.disk;
  const send = (
    services: object,
    flags = '',
    named: object = { d: {}, e: {} },
    { shell = scene.shell, stack = 'app' } = {},
  ) =>
    shell.run(
      `stack deploy --resolve-image never ${flags} -c - ${stack}`,
      JSON.stringify({ services: 'image' in services ? { a: services } : services, volumes: named }),
    );
  /** Says of each change whether it passes, or else which source its refusal names. */
  const judge = async (changes: Record<string, object>, flags: string) => {
    const found = {};
    for (const [name, services] of Object.entries(changes)) {
      const { code, stderr } = await send(services, `--dry-run ${flags}`);
      found[name] = code === 0 ? 'passes' : (/--leave-volume '?([^\s,']+)/.exec(stderr)?.[1] ?? stderr.slice(0, 300));
    }
    return found;
  };
  const giveAll = (changes: object, verdict: string) =>
    Object.fromEntries(Object.keys(changes).map((key) => [key, verdict]));
  return {
    ...{ scene, tasks, send },
    /** Takes the service `a` alone, or all services by their keys. */
    async deploy(...given: Parameters<typeof send>): Promise<void> {
      const { code, stderr } = await send(...given);
      expect(code, stderr).toBe(0);
    },
    /** Returns the refusal, after which no service has changed. */
    async refuse(...given: Parameters<typeof send>): Promise<string> {
      const listSpecs = () => Array.from(scene.view.list('service'), ({ spec }) => spec);
      const before = listSpecs();
      const { code, stderr } = await send(...given);
      expect([code, listSpecs()], stderr).toEqual([1, before]);
      return stderr;
    },
    /** Returns the name of the volume. */
    async write(text: string, target = '/d', task = tasks().at(-1)): Promise<string> {
      const name = disk(task.nodeId).findAt(task, target);
      disk(task.nodeId).contents.set(name, text);
      await world.pass(3_000);
      return name;
    },
    /** Undefined: the task has no volume there. */
    read(target = '/d', service = 'app_a'): string | undefined {
      const task = tasks(service).at(-1);
      const name = disk(task.nodeId).findAt(task, target);
      return name === undefined ? undefined : (disk(task.nodeId).contents.get(name) ?? '');
    },
    /** Whether a node has a volume with this text. */
    holds: (name: string, text: string) => world.agents.some(({ volumes }) => volumes.disk.contents.get(name) === text),
    fill: (path: string, nodeId = tasks().at(-1).nodeId) => void world.folders.at(disk(nodeId), path).add(path),
    async expectRefused(source: string, changes: Record<string, object>, flags = ''): Promise<void> {
      expect(await judge(changes, flags)).toEqual(giveAll(changes, source));
    },
    async expectPassing(changes: Record<string, object>, flags = ''): Promise<void> {
      expect(await judge(changes, flags)).toEqual(giveAll(changes, 'passes'));
    },
    /** Runs the commands of a refusal. `change` takes the place of its comment. */
    async follow(refusal: string, change: () => Promise<unknown>): Promise<void> {
      for (const line of refusal.match(/(?<=^ +)(tscluster|#) .*/gm) ?? expect.fail(refusal)) {
        const [first, second] = line.split(' | ');
        if (line.startsWith('#')) await change();
        else if (second === undefined) await scene.sh(first);
        else await scene.shell.ok(second, (await scene.shell.run(first)).stdout);
      }
    },
  };
}
