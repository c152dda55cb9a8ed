/** What a waiting command leaves on a terminal and in a log. */
import { expect, test } from 'vitest';
import { createClient } from '../../src/client/index.ts';
import { Screen } from '../support/screen.ts';
import { Scene } from './scene.ts';

const nameOf = (at: number) => `service-with-a-long-name-${at}`;
const converged = (key: string) => `app_${key}: verify: Service app_${key} converged`;
const quick = { image: 'web', deploy: { update_config: { monitor: '1s' } } };

function deploy(scene: Scene, services: object, world: object = {}) {
  return scene.shell.run('stack deploy --resolve-image never --wait -c - app', JSON.stringify({ services }), world);
}

test.each([
  ['left alone', 5, 80, 24],
  ['made narrower and lower', 5, 50, 20],
  ['made wider', 5, 120, 24],
  ['left alone', 30, 80, 24],
  ['made narrower', 30, 50, 24],
])('a terminal that is %s ends with one line for each of %i services', async (_, count, columns, rows) => {
  const [scene, screen] = [await Scene.make(), new Screen(80, 24)];
  const keys = Array.from({ length: count }, (_, at) => nameOf(at + 10));
  // The last one keeps the wait going.
  const services = { ...Object.fromEntries(keys.map((key) => [key, quick])), [keys.at(-1)]: { image: 'web' } };
  let meanwhile: Promise<string[]>;
  const stdout = {
    write(text: string) {
      if (!text.includes(' new, ')) return;
      scene.world.clock.timer(4_500, () => {
        meanwhile = screen.read();
        screen.resize(columns, rows);
      });
    },
  };
  screen.write('$ tscluster stack deploy\n');
  expect(await deploy(scene, services, { stdout, stderr: screen })).toMatchObject({ code: 0 });
  expect(await screen.read()).toEqual(['$ tscluster stack deploy', ...keys.map(converged)]);
  const shown = await meanwhile;
  expect(shown.filter((line) => line.startsWith(`app_${keys.at(-1)}: `))).toHaveLength(1);
  expect(shown).toHaveLength(count === 5 ? 6 : 13);
});

test('what a wait says goes above the lines of the services, and a crash leaves no old state', async () => {
  const [scene, screen] = [await Scene.make(), new Screen(80, 24)];
  scene.world.clock.timer(25_000, () => scene.exits.delete('bad'));
  expect(await deploy(scene, { api: { image: 'bad' }, web: quick }, { stderr: screen })).toMatchObject({ code: 0 });
  expect(await screen.read()).toEqual([
    expect.stringMatching(/^app_api: Task \w+: failed: non-zero exit \(1\)$/),
    '  Last output:',
    '    | exit 1',
    expect.stringMatching(/^app_api: Task \w+: failed, as shown above$/),
    expect.stringContaining('Waiting in case it recovers'),
    converged('api'),
    converged('web'),
  ]);
});

test("a notice of the client, and Ctrl-C with the terminal's echo, leave each line once", async () => {
  const [scene, screen] = [await Scene.make(), new Screen(80, 24)];
  const { clock } = scene.world;
  const { code } = await scene.shell.run('service create --no-resolve-image --name web web', undefined, {
    stderr: screen,
    async createClient(endpoint) {
      clock.timer(2_000, () => endpoint.onNotice('Using host2'));
      return createClient(endpoint);
    },
    onInterrupt: (interrupt) => clock.timer(4_000, () => (screen.write('^C'), interrupt())),
  });
  expect([code, await screen.read()]).toEqual([
    130,
    [
      'Using host2',
      'verify: Waiting 5 seconds to verify that tasks are stable...',
      'Operation continuing in background.',
      expect.stringContaining('service ps'),
    ],
  ]);
});

test.each([1, 30])('a terminal of 80 columns shows the whole cause of a wait, among %i services', async (count) => {
  const [scene, screen] = [await Scene.make(), new Screen(80, 24)];
  const others = Array.from({ length: count - 1 }, (_, at) => [nameOf(at), { image: 'web' }]);
  const stuck = { image: 'web', deploy: { placement: { constraints: ['node.labels.absent==1'] } } };
  const services = { ...Object.fromEntries(others), [nameOf(99)]: { ...stuck, 'x-progress-deadline': '8s' } };
  let meanwhile: Promise<string[]>;
  const stdout = {
    write: (text: string) =>
      text.includes(' new, ') && scene.world.clock.timer(4_000, () => (meanwhile = screen.read())),
  };
  await deploy(scene, services, { stdout, stderr: screen });
  expect((await meanwhile).join(' ').replace(/ +/g, ' ')).toMatch(
    /-99: overall progress: 0 out of 1 tasks \(no suitable node \(scheduling constraints [^…]* available for new tasks\)\)/,
  );
  expect((await screen.read()).filter((line) => line.includes('overall progress'))).toEqual([]);
});

test('a rollback is announced once, and a terminal keeps only its verdict', async () => {
  const [scene, screen] = [await Scene.make(), new Screen(80, 24)];
  const release = (image: string) => ({
    web: { image, deploy: { replicas: 2, update_config: { failure_action: 'rollback' } } },
  });
  await deploy(scene, release('web'));
  const { stderr } = await deploy(scene, release('bad'));
  expect(stderr.match(/.*roll(ed|ing) back.*/g)).toEqual([
    expect.stringMatching(/^app_web: rollback: update rolled back due to failure/),
    'app_web: Error: service rolled back',
  ]);
  await deploy(scene, release('bad'), { stderr: screen });
  const lines = await screen.read();
  expect(lines.filter((line) => /progress|verify|roll(ed|ing) back/.test(line))).toEqual([
    'app_web: Error: service rolled back',
  ]);
});

test.each([
  ['a pipe', {}],
  ['a dumb terminal', { isTTY: true, columns: 80 }],
])("%s gets a line only when a service's state changes", async (_, kind) => {
  const scene = await Scene.make();
  const lines: string[] = [];
  const stderr = { ...kind, write: (text) => lines.push(String(text)) };
  const env = { TSCLUSTER_HOST: `unix://${scene.shell.dir}/api.sock`, TERM: 'dumb' };
  await deploy(scene, { api: quick, web: { image: 'web', deploy: { replicas: 3 } } }, { stderr, env });
  expect(lines).toEqual([...new Set(lines)]);
  expect(lines.filter((line) => !/^app_\w+: (overall progress|verify): .*\n$/.test(line))).toEqual([]);
  expect(lines.at(-1)).toBe(`${converged('web')}\n`);
});

test('the cause of a failure is in the last 24 lines of a log, however much follows it first', async () => {
  const scene = await Scene.make();
  const others = Array.from({ length: 25 }, (_, at) => [nameOf(at), { image: 'web' }]);
  const api = { image: 'bad', deploy: { restart_policy: { delay: '30s' } }, 'x-progress-deadline': '8s' };
  const { code, stderr } = await deploy(scene, { api, ...Object.fromEntries(others) });
  expect([code, stderr.split('\n').slice(-24)]).toEqual([1, expect.arrayContaining(['    | exit 1'])]);
});

test('a wait for a task that fits no node names the resource that is short, once', async () => {
  const scene = await Scene.make();
  const line = 'service create --no-resolve-image --timeout 10s --replicas 2 --reserve-memory 6400G --name big web';
  const { stderr } = await scene.shell.run(line);
  expect(stderr.match(/no node has room.*\n.*/g)).toEqual([expect.stringMatching(/: memory 6400 GiB wanted, /)]);
});
