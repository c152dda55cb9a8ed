/** A bad release never replaces a working one. `releases.ts` has the invariants. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { serviceProblems } from '../../src/problems/services.ts';
import { isAll } from '../support/tier.ts';
import { withBackup } from './backup-run.ts';
import { Run, specOf, withDb } from './run.ts';
import { Shell } from './shell.ts';

const tasksOf = (run: Run, name: string) => [...run.view.tasksOfService(run.view.serviceByName(name).id)];
const running = (run: Run, name: string) =>
  tasksOf(run, name).filter(({ id }) => run.world.agents.some(({ executor }) => executor.isRunning(id)));
const shown = (run: Run, name: string) => [
  run.view.serviceByName(name).updateStatus?.state,
  ...running(run, name)
    .map(({ spec }) => spec.ContainerSpec.Image.replace('registry.example/', ''))
    .sort(),
];

function release(name: string, image: string, volumes: string[], more = {}) {
  const spec = specOf(name, volumes, [], more);
  spec.TaskTemplate.ContainerSpec.Image = `registry.example/${image}`;
  return spec;
}

function breakImage({ world }: Run): void {
  for (const { executor } of world.agents)
    executor.failImage('registry.example/missing', new ClusterError('not_found', 'No such image'));
}

async function loseLink({ world }: Run, name: string): Promise<void> {
  world.network.cut(name);
  await world.pass(5_000);
  world.network.heal(name);
}

describe('a routed port', () => {
  const web = (image: string, { routes = 'a.test:80,tls=off', Replicas = 1, ...config } = {}) =>
    release('web', image, [], {
      Labels: { 'tscluster.routes': routes, 'tscluster.update.progress-deadline': '30s' },
      Mode: { Replicated: { Replicas } },
      UpdateConfig: { Parallelism: 1, Order: 'start-first', ...config },
    });
  const outages = (run: Run) =>
    serviceProblems(
      run.view,
      run.world.leader().process.clock.now(),
    )(run.view.serviceByName('web')).flatMap(({ code, text }) => (code === 'site-down' ? text : []));
  async function withWeb(spec = web('good'), seed = 2) {
    const run = new Run(seed);
    await run.world.setUp();
    await run.put(spec);
    return run;
  }

  test.each([
    ['pause', 'paused'],
    ['rollback', 'rollback_completed'],
  ])('that stays closed keeps the old task, with %s', async (FailureAction, state) => {
    const run = await withWeb();
    const old = running(run, 'web');
    await run.put(web('deaf', { FailureAction }), 15_000);
    const records = [...run.host('a1').executor.networks.state.tasks.values()];
    expect(records.flatMap(({ owedPorts = [] }) => owedPorts)).toEqual([80]);
    run.world.leader().crash();
    await run.world.pass(45_000); // a new leader ends no deadline in its first 30 s
    expect([shown(run, 'web'), running(run, 'web')[0].id]).toEqual([[state, 'good'], old[0].id]);
  });

  test('that opens late holds the old task until then, also across a release that never listened', async () => {
    const run = await withWeb();
    await run.put(web('deaf'));
    await run.put(web('slow'), 22_000);
    expect(shown(run, 'web')).toEqual(['updating', 'good', 'slow']);
    await run.world.pass(12_000);
    expect(shown(run, 'web')).toEqual(['completed', 'slow']);
  });

  test('costs one slot under stop-first, however many bad releases follow', async () => {
    const config = { Order: 'stop-first', Replicas: 2 };
    const run = await withWeb(web('good', config));
    for (const image of ['deaf:1', 'deaf:2']) {
      await run.put(web(image, config), 35_000);
      expect(shown(run, 'web')).toEqual(['paused', image, 'good']);
    }
    expect(outages(run)).toEqual([]);
  });

  test('that never answered is an outage, holds up no update, and replaces no site in a rollback', async () => {
    const run = await withWeb(web('deaf:1'));
    expect(outages(run)).toEqual([]);
    await run.put(web('deaf:2'), 35_000);
    expect(shown(run, 'web')).toEqual(['completed', 'deaf:2']);
    expect(outages(run)).toEqual([expect.stringMatching(/a\.test, because port 80 is closed.*127\.0\.0\.1/)]);
    await run.put(web('good'), 12_000);
    expect(outages(run)).toEqual([]);
    const { code, stderr } = await new Shell(run.world).run('service rollback web');
    expect([code, stderr]).toEqual([1, expect.stringContaining('port 80 is closed')]);
    await run.until('only the site runs', () => shown(run, 'web').join() === 'rollback_paused,good');
  });

  test('that loses its route ends the wait', async () => {
    const run = await withWeb();
    await run.put(web('deaf'));
    await run.put(web('deaf', { routes: 'b.test:81,tls=off' }), 12_000);
    expect(shown(run, 'web')).toEqual(['completed', 'deaf']);
  });

  test('whose route moves to another closed port keeps the old release', async () => {
    const run = await withWeb();
    await run.put(web('deaf'));
    await run.put(web('deaf', { routes: 'a.test:81,tls=off' }), 12_000);
    expect(shown(run, 'web')).toEqual(['updating', 'deaf', 'good']);
  });

  test('on a node with a firewall holds up nothing', async () => {
    const run = await withWeb();
    for (const host of run.world.agents) {
      host.programs.isFiltered = true;
      host.crash();
      host.start();
    }
    await run.put(web('deaf'), 40_000);
    expect([shown(run, 'web'), outages(run)]).toEqual([['completed', 'deaf'], []]);
  });

  test.each(['pause', 'rollback', 'continue'])('is named by a deploy that fails with %s', async (failure_action) => {
    const run = new Run(2, 5, { hasAgentOnManager: true, root: createAuthority(new VirtualClock().now()) });
    await run.world.setUp();
    const shell = new Shell(run.world);
    const deploy = (image: string) => {
      const keys = { 'x-routes': ['a.test:80,tls=off'], 'x-progress-deadline': '20s' };
      const services = { web: { image, ...keys, deploy: { update_config: { failure_action } } } };
      writeFileSync(join(shell.dir, 'compose.yaml'), JSON.stringify({ services }));
      return shell.run('stack deploy --resolve-image never --detach=false shop');
    };
    const first = await deploy('good');
    expect(first.code, first.stderr).toBe(0);
    const { code, stdout, stderr } = await deploy('deaf');
    expect([code, `${stdout}${stderr}`.match(/waits for a new task whose port 80 is closed/g)?.length]).toEqual([1, 1]);
    expect(stderr.includes('tscluster stack rollback shop'), stderr).toBe(failure_action !== 'rollback');
    if (failure_action !== 'rollback') await shell.ok('stack rollback shop');
    await run.until('the bad task has stopped', () => shown(run, 'shop_web').length === 2);
    expect(shown(run, 'shop_web')).toEqual(['rollback_completed', expect.stringContaining('good')]);
  });

  test.each(Array.from({ length: isAll ? 20 : 3 }, (_, at) => at + 1))(
    'lets only good releases pass among the faults of seed %i',
    async (seed) => {
      const config = {
        Replicas: 2,
        Order: seed % 3 ? 'start-first' : 'stop-first',
        FailureAction: seed % 2 ? 'pause' : 'rollback',
      };
      const run = await withWeb(web('good:1', config), seed);
      breakImage(run);
      run.world.faults.start();
      for (const image of ['missing', 'deaf']) {
        await run.until('one leads', () => run.world.leader() && run.view.serviceByName('web'));
        await run.put(web(image, config), 35_000);
      }
      run.world.faults.stop();
      await run.until('the faults end', () => run.world.faults.none);
      await run.world.pass(15_000);
      await run.put(web('good:2', config), 0);
      await run.until('it has completed', () => shown(run, 'web').join() === 'completed,good:2,good:2');
    },
  );
});

describe('an image that cannot be pulled', () => {
  async function beginPull(run: Run, volumes = ['data'], more = {}) {
    breakImage(run);
    run.world.slowContainers = true;
    await run.put(release('db', 'missing', volumes, more), 0);
    run.world.slowContainers = false;
  }
  async function reboot(run: Run, meanwhile = async () => {}) {
    run.world.run(run.host('a1').shutDown());
    await run.until('it is off', () => !run.host('a1').alive);
    await meanwhile();
    await run.world.pass(20_000);
    run.host('a1').start();
  }
  const crash = (run: Run) => run.host('a1').executor.exit(running(run, 'db')[0].id, 1);

  test.each([[['data']], [[]]])(
    'is rolled back although its node falls silent, with the volumes %j',
    async (volumes) => {
      const run = await withDb({ volumes });
      await beginPull(run, volumes, { UpdateConfig: { FailureAction: 'rollback' } });
      await loseLink(run, tasksOf(run, 'db').at(-1).nodeId);
      await run.world.pass(40_000);
      expect(shown(run, 'db')).toEqual(['rollback_completed', 'db:1']);
    },
  );

  test.each(
    Object.entries({
      'a reboot in the pull': (run) => beginPull(run).then(() => reboot(run)),
      'a lost link in the pull': (run) => beginPull(run).then(() => loseLink(run, 'a1')),
      'a crash in the pull': (run) => beginPull(run).then(() => crash(run)),
      async 'a power cut in the pull'(run) {
        await beginPull(run);
        run.host('a1').powerOff();
        await run.world.pass(20_000);
        run.host('a1').start();
      },
      'a deploy during a reboot': (run) => reboot(run, () => beginPull(run)),
      'a deploy without a link': (run) => loseLink(run, 'a1').then(() => beginPull(run)),
      async 'a deploy during a move'(run) {
        await run.move('a2');
        await run.reaches('verifying');
        await beginPull(run);
      },
      async 'a deploy during a restore'(run) {
        run.host('a1').volumes.passMs = 10_000;
        const job = await run.begin({ kind: 'restore', of: { volume: 'data' }, force: true });
        await run.step(job, 'restoring');
        await beginPull(run);
        await run.end(job);
      },
    }),
  )('leaves the old release running after %s', async (_, disturb) => {
    const run = await withBackup();
    await disturb(run);
    await run.until('the old release runs', () => shown(run, 'db').join() === 'paused,db:1');
    await run.world.pass(15_000);
    expect(shown(run, 'db')).toEqual(['paused', 'db:1']);
  });
});
