/** Services that run and yet fail their users: what the chat and `doctor` say of them. */

import { describe, expect, test } from 'vitest';
import { isFault, mergeByCause } from '../../src/model/problem.ts';
import { answerCounts } from '../../src/model/routes/proxy.ts';
import { Scene } from './scene.ts';

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;

async function watch() {
  const scene = await Scene.make();
  await scene.setUpReceiver();
  /** Returns the lines of the messages that name a problem or its end. */
  const hear = async (ms: number) => {
    await scene.world.pass(ms);
    return scene.messages.splice(0).flatMap((text) => text.match(/^(critical|warning|resolved): .*/gm) ?? []);
  };
  const elect = async () => {
    const leader = scene.world.leader();
    leader.crash();
    await scene.world.pass(10_000);
    scene.world.run(leader.start());
  };
  const listFaults = () => mergeByCause(scene.listProblems().filter(isFault)).map(({ code }) => code);
  return { scene, hear, elect, listFaults };
}

describe('answers with 5xx', () => {
  const told = 'warning: route a.test has answered over 5% of its requests with 5xx in the last 5 minutes';
  const over = 'resolved: service web (route-failing)';

  /** Each of two proxies gives its entry of `traffic` every ten seconds: good answers, and errors. */
  async function serve() {
    const { scene, ...rest } = await watch();
    const proxies = { traffic: [] as (readonly [good: number, errors: number])[] };
    for (const [at, name] of ['a2', 'a3'].entries()) {
      const host = scene.host(name);
      let counts = answerCounts(() => 0);
      host.routeAnswers = async () => {
        const [good, errors] = proxies.traffic[at] ?? [0, 0];
        const added = scene.nodesOf('web').length > 0 ? { '2xx': good, '5xx': errors } : { '5xx': good + errors };
        counts = answerCounts((status) => counts[status] + (added[status] ?? 0));
        return { 'a.test': counts };
      };
      host.crash();
      host.start();
    }
    await scene.sh('update --route-nodes node.role==worker');
    await scene.create('web', '--route a.test:80,tls=internal --replicas 2 good');
    await scene.runs('web', 2);
    await scene.world.pass(30_000);
    return { scene, proxies, ...rest };
  }

  test('count for all proxies together, and are told once whoever leads, and then as over', async () => {
    const { scene, proxies, hear, elect, listFaults } = await serve();
    const causedAt = scene.readClock();
    // Neither proxy has 100 answers in five minutes, and one has no error.
    proxies.traffic = [
      [2, 1],
      [3, 0],
    ];
    expect(await hear(5 * minuteMs)).toEqual([told]);
    const { since } = scene.found('route-failing');
    expect(since).toBeGreaterThan(causedAt);
    expect((await scene.shell.run('doctor')).stdout).toContain(told.slice('warning: '.length));
    await elect();
    expect(await hear(3 * minuteMs)).toEqual([]);
    expect([listFaults(), scene.found('route-failing').since]).toEqual([['route-failing'], since]);
    proxies.traffic = [];
    await elect();
    expect(await hear(5 * minuteMs)).toEqual([over]);
    expect(scene.view.cluster().failingRoutes).toBeUndefined();
  });

  test.each([
    ['are 5% of all', [19, 1], [19, 1]],
    ['are many on a proxy with few requests', [3, 2], [100, 0]],
    ['are among fewer than 100', [2, 1], [0, 0]],
  ])('are no problem if they %s', async (_, ...traffic) => {
    const { scene, proxies, hear } = await serve();
    proxies.traffic = traffic;
    const { version } = scene.view.cluster().meta;
    expect(await hear(6 * minuteMs)).toEqual([]);
    expect(scene.view.cluster().meta.version).toBe(version);
  });

  test.each([
    ['service stop -d web', 'service start -d web'],
    ['service scale -d web=0', 'service scale -d web=2'],
  ])('do not count after "%s", also once the service is back', async (stop, start) => {
    const { scene, proxies, hear, listFaults } = await serve();
    proxies.traffic = [[50, 0]];
    await scene.sh(stop);
    expect(await hear(2 * minuteMs)).toEqual([]);
    await scene.sh(start);
    await scene.runs('web', 2);
    expect(listFaults()).toEqual([]);
    expect([await hear(2 * minuteMs), listFaults()]).toEqual([[], []]);
  });

  test('are one problem while their share rises above half and falls again', async () => {
    const { proxies, hear, listFaults } = await serve();
    proxies.traffic = [[72, 28]];
    expect(await hear(2 * minuteMs)).toEqual([told]);
    for (const errors of [90, 28, 0]) {
      proxies.traffic = [[100 - errors, errors]];
      expect([await hear(90_000), listFaults()]).toEqual([[], ['route-failing']]);
    }
    expect(await hear(5 * minuteMs)).toEqual([over]);
  });

  test('fail no deploy', async () => {
    const { scene, proxies } = await serve();
    proxies.traffic = [[72, 28]];
    await scene.waitFor('it is found', () => scene.found('route-failing'));
    await scene.sh('service update --no-resolve-image --image other web');
    expect(scene.found('route-failing')).toBeDefined();
  });

  test.each([
    [99, 50, []],
    [100, 5, []],
    [100, 6, ['route-failing']],
  ])('are judged at their limits: %i answers with %i errors', async (answers, errors, faults) => {
    const { scene, proxies, listFaults } = await serve();
    proxies.traffic = [[answers - errors, errors]];
    await scene.world.pass(10_000);
    proxies.traffic = [];
    await scene.world.pass(40_000);
    expect(listFaults()).toEqual(faults);
  });

  test('roll no stack back, and neither does an earlier kill for lack of memory', async () => {
    const { scene, proxies, listFaults } = await serve();
    const deploy = (image: string) => {
      const web = { image, 'x-routes': ['a.test:80,tls=internal'], deploy: { replicas: 2 } };
      const line = 'stack deploy --resolve-image never --rollback-on-failure -c - app';
      return scene.shell.ok(line, JSON.stringify({ services: { web } }));
    };
    await scene.sh('service update -d --route-rm a.test web');
    await deploy('good');
    scene.killForMemory('app_web');
    proxies.traffic = [[72, 28]];
    await scene.waitFor('it is found', () => scene.found('route-failing'));
    await deploy('other');
    const { Image } = scene.view.serviceByName('app_web').spec.TaskTemplate.ContainerSpec;
    expect([Image, listFaults().sort()]).toEqual(['other:latest', ['out-of-memory', 'route-failing']]);
  });

  test('are left out beside a crash loop', async () => {
    const { scene, proxies, listFaults } = await serve();
    proxies.traffic = [[72, 28]];
    for (let crash = 0; crash < 4; crash++) {
      const { id, nodeId } = scene.view.tasksOfSlot(scene.view.serviceByName('web').id, 1).at(-1);
      scene.host(nodeId).executor.exit(id, 1);
      await scene.world.pass(40_000);
    }
    expect([listFaults(), scene.view.cluster().failingRoutes.length]).toEqual([['crash-loop'], 1]);
  });
});

describe('a kill for lack of memory', () => {
  const told = expect.stringMatching(
    /^warning: web\.1 was killed for lack of memory on node a\d: its limit was 64MiB$/,
  );
  const over = 'resolved: service web (out-of-memory)';

  async function leak() {
    const watched = await watch();
    await watched.scene.create('web', '--limit-memory 64M good');
    await watched.scene.runs('web');
    await watched.scene.world.pass(minuteMs);
    return watched;
  }

  test('is told once a day, whoever leads and after its task is gone, and fails no deploy', async () => {
    const { scene, hear, elect, listFaults } = await leak();
    await scene.sh('update --task-history-limit 1');
    const killedAt = scene.readClock();
    scene.killForMemory('web');
    await scene.world.pass(20_000);
    await scene.sh('service update --no-resolve-image --image other web');
    await elect();
    const tasks = [...scene.view.tasksOfService(scene.view.serviceByName('web').id)];
    expect(tasks.filter(({ status }) => status.container?.exitReason)).toEqual([]);
    expect(await hear(2 * minuteMs)).toEqual([told]);
    expect(scene.found('out-of-memory').since).toBeGreaterThanOrEqual(killedAt);
    expect((await scene.shell.run('doctor')).stdout).toContain('web.1 was killed for lack of memory');

    scene.leap(23 * hourMs);
    scene.killForMemory('web');
    await elect();
    expect([await hear(2 * minuteMs), listFaults()]).toEqual([[], ['out-of-memory']]);
    // No end lies between these two days.
    scene.leap(25 * hourMs);
    scene.killForMemory('web');
    expect(await hear(2 * minuteMs)).toEqual([told]);
    scene.leap(50 * hourMs);
    expect([await hear(2 * minuteMs), listFaults()]).toEqual([[over], []]);
  });

  test('ends with a higher limit, under which a kill is news', async () => {
    const { scene, hear } = await leak();
    scene.killForMemory('web');
    expect(await hear(2 * minuteMs)).toEqual([told]);
    await scene.update('web', '--limit-memory 128M');
    expect(await hear(2 * minuteMs)).toEqual([over]);
    scene.killForMemory('web');
    expect(await hear(2 * minuteMs)).toEqual([expect.stringContaining('its limit was 128MiB')]);
  });

  test('is one line with the crash loop that it causes, and is not told again after that', async () => {
    const { scene, hear, listFaults } = await leak();
    const heard = [];
    for (let second = 0; second < 120; second++) {
      scene.killForMemory('web');
      heard.push(...(await hear(1_000)));
    }
    expect(heard).toEqual([expect.stringMatching(/web\.1 keeps failing.*out of memory/)]);
    expect(listFaults()).toEqual(['crash-loop']);
    expect(await hear(6 * minuteMs)).toEqual(['resolved: service web (crash-loop)']);
    expect(listFaults()).toEqual(['out-of-memory']);
  });
});
