/** What commands that wait come to, with real managers and the runtime of `tscluster dev`. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { runCommand } from '../../../src/cli/testing/fake-daemon.ts';
import { type ApiService, createClient } from '../../../src/client/index.ts';
import { realClock } from '../../../src/lib/real.ts';
import { beCalm, leaderOf } from '../../e2e/cluster.ts';
import { type DevHost, DevHosts } from '../../e2e/dev.ts';
import { until } from '../../e2e/hosts.ts';

let dev: DevHosts;
let host: DevHost;

beforeAll(async () => {
  dev = await DevHosts.up(3);
  host = dev.hosts[1] ?? expect.fail();
  await host.ok(beCalm);
});
afterAll(() => dev?.down('SIGKILL'));

const run = (line: string, stdin = '') =>
  runCommand(line.split(' '), { env: { TSCLUSTER_HOST: `unix://${host.socket}` }, clock: realClock, stdin });
const deploy = (stack: string, services: object) =>
  run(`stack deploy --detach=false --prune -c - ${stack}`, JSON.stringify({ services }));
const quick = { monitor: '200ms' };
const good = { image: 'x:1', deploy: { update_config: quick, rollback_config: quick } };
const describeThree = (image: string) => ({ a: { ...good, image }, b: { ...good, image }, c: { ...good, image } });
const crash = ['sh', '-c', 'echo FATAL; exit 3'];
const failure = (pattern: RegExp) => ({ code: 1, stderr: expect.stringMatching(pattern) });
const passes = async (result: ReturnType<typeof run>) => expect((await result).code, (await result).stderr).toBe(0);
const exists = (name: string) => until(name, async () => (await run(`service ps -q ${name}`)).stdout || undefined);

describe.concurrent('outcomes', () => {
  test('a service that fits no node is the same problem in every view', async () => {
    const file = { a: { image: 'x:1', deploy: { placement: { constraints: ['node.labels.no==such'] } } } };
    const yaml = JSON.stringify({ services: file });
    await passes(run('stack deploy -d -c - unfit', yaml));
    const text = 'unfit_a.1 is pending: no suitable node (scheduling constraints not satisfied on 3 nodes)';
    for (const line of ['service ls', 'stack ps unfit', 'service explain unfit_a', 'stack diff -c - unfit', 'doctor'])
      await until(
        line,
        async () =>
          Object.values(await run(line, yaml))
            .join()
            .includes(text) || undefined,
      );
    expect((await run('doctor')).code).toBe(1);
  });

  test('a command that ends with 0 fails the deploy, which names the restart policy', async () => {
    await passes(deploy('zero', { a: good }));
    const a = { image: 'x:2', command: ['true'], deploy: { update_config: { monitor: '1m' } } };
    expect(await deploy('zero', { a })).toMatchObject(
      failure(/ended with 0, and the restart policy "any"[^\n]*\nzero_a /),
    );
  });

  test('a migration that was rolled back blocks no change by hand, but still the release that needs it', async () => {
    const file = (image: string, command: string[]) => ({
      app: { ...good, image, depends_on: { migrate: { condition: 'service_completed_successfully' } } },
      migrate: { image, command, restart: 'no' },
    });
    await passes(deploy('back', file('x:1', ['true'])));
    expect(await run('stack services back')).toMatchObject({
      stdout: expect.stringContaining('0/1 (completed)'),
      stderr: '',
    });
    expect((await deploy('back', file('x:2', crash))).code).toBe(1);
    await passes(run('stack rollback back'));
    await passes(run('service update --env-add A=1 back_app'));
    expect(await run('service update --image x:2 back_app')).toMatchObject(
      failure(/back_migrate comes first, but was cancelled.*\(x:1\).*was dropped/s),
    );
  });

  test.each([
    [
      'rollback',
      'rolled back',
      /rolled back\n.*exit \(3\).*FATAL\nrollback_a now runs revision \d \(x:1\) in 1 task: .*\n$/s,
    ],
    [
      'pause',
      'paused',
      /update paused[^(\n]*\n.*exit \(3\).*FATAL\npause_a now runs revision 1 .*stack rollback pause"\n$/s,
    ],
  ])('a bad release with the action %s fails, also when it is repeated', async (action, word, end) => {
    await passes(deploy(action, { a: good, b: good }));
    const policies = {
      update_config: { failure_action: action, monitor: '1m', order: 'start-first' },
      restart_policy: { max_attempts: 9, delay: '1s' },
    };
    const bad = { a: { image: 'x:2', command: crash, deploy: policies }, b: { ...good, image: 'x:2' } };
    for (const _time of [1, 2]) expect(await deploy(action, bad)).toMatchObject(failure(end));
    expect((await run('service ls')).stdout).toMatch(new RegExp(`${action}_a .* ${word}\n`));
    expect((await run('stack ls')).stdout).toMatch(new RegExp(`^${action} +2 +1 ${word}\n`, 'm'));
    await passes(run(`stack rollback ${action}`));
    expect((await run(`stack services --format {{.Image}} ${action}`)).stdout).toBe('x:1\nx:1\n');
  });

  test.each([
    ['job', { mode: 'replicated-job' }],
    ['once', {}],
  ])('a failed migration (%s) ends the deploy with its output, and is tried again', async (stack, mode) => {
    const file = (image: string, command: string[]) => ({
      app: { ...good, image, depends_on: { migrate: { condition: 'service_completed_successfully' } } },
      migrate: { image, command, restart: 'no', deploy: mode },
    });
    await passes(deploy(stack, file('x:1', ['true'])));
    expect((await deploy(stack, file('x:1', ['true']))).stdout).toContain('0 changed');
    const end = failure(/_migrate: Error: .*FATAL\n\w+_app now runs revision 1 \(x:1\).*stack rollback \w+"\n$/s);
    expect(await deploy(stack, file('x:2', crash))).toMatchObject(end);
    expect(await deploy(stack, file('x:2', crash))).toMatchObject({
      ...end,
      stdout: expect.stringContaining('runs again'),
    });
    await passes(run(`service scale ${stack}_app=2`));
    expect((await run(`service history ${stack}_app`)).stdout).toMatch(/x:2 .*dropped/);
    expect(await run(`service run ${stack}_app true`)).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining('x:2'),
    });
    await passes(deploy(stack, file('x:3', ['true'])));
    expect((await run(`service history --format {{.Image}} ${stack}_app`)).stdout).toBe('x:3\nx:1\n');
  });

  test.each([
    ['--mode replicated-job --restart-condition none x false', /no further attempt.*exit \(1\)/s],
    ['--mode global --restart-max-attempts 1 --restart-delay 1ms x false', /no further attempt/],
    ['--update-progress-deadline 1s --restart-delay 1ms x false', /progress deadline of 1s/],
    ['--timeout 1s --reserve-memory 900000G x', /timeout of 1s.*no task runs/s],
  ])('service create -q %s fails', async (flags, end) => {
    expect(await run(`service create -q ${flags}`)).toMatchObject(failure(end));
  });

  test('a job runs at every deploy, unless the stack is known to be unchanged', async () => {
    const job = (image: string) => ({ image, command: ['true'], deploy: { mode: 'replicated-job' } });
    const jobs = { tag: job('x:latest'), digest: job(`x@sha256:${'a'.repeat(64)}`) };
    const rerunsAfter = async (image: string) => {
      await passes(deploy('jobs', { ...jobs, web: { ...good, image } }));
      const found: ApiService[] = JSON.parse((await run('service inspect jobs_tag jobs_digest')).stdout);
      return found.map(({ JobStatus }) => JobStatus?.JobIteration?.Index ?? 0);
    };
    expect(await rerunsAfter('x:1')).toEqual([0, 0]);
    expect(await rerunsAfter('x:1')).toEqual([1, 0]);
    expect(await rerunsAfter('x:2')).toEqual([2, 1]);
  });

  test('a second deploy ends the wait of the first', async () => {
    const first = deploy('twice', { a: { image: 'x:1', deploy: { placement: { constraints: ['node.id==none'] } } } });
    await exists('twice_a');
    await passes(deploy('twice', { a: good }));
    expect(await first).toMatchObject(failure(/another change has replaced this one/));
  });

  test.for([
    ['a rollback', 'undone', () => run('stack rollback undone'), 'x:1'],
    ['another deploy', 'crossed', () => deploy('crossed', describeThree('x:3')), 'x:3'],
  ] as const)(
    'a deploy that %s has overtaken stops at its next write',
    async ([later, stack, overtake, image], { expect }) => {
      await passes(deploy(stack, describeThree('x:1')));
      let writes = 0;
      const overtaken = await runCommand(['stack', 'deploy', '-c', '-', stack], {
        env: { TSCLUSTER_HOST: `unix://${host.socket}` },
        clock: realClock,
        stdin: JSON.stringify({
          services: { ...describeThree('x:2'), d: good },
        }),
        createClient: async (endpoint) => {
          const client = createClient(endpoint);
          for (const verb of ['create', 'update'] as const) {
            const write = client.services[verb].bind(client.services);
            client.services[verb] = async (...args) => {
              if (++writes === (later === 'a rollback' ? 2 : 4)) await passes(overtake());
              return write(...args);
            };
          }
          return client;
        },
      });
      expect(overtaken).toMatchObject(
        failure(new RegExp(`${later} of stack ${stack} has begun.*\nThis deploy stops here`)),
      );
      const images = await run(`stack services --format {{.Image}} ${stack}`);
      expect(images.stdout.match(/x:\d/g)).toEqual([image, image, image]);
    },
  );

  test.for([
    ['a rollback', 'outrun', [], () => run('stack rollback --to 1 outrun')],
    ['another deploy', 'passed', [], () => deploy('passed', { ...describeThree('x:2'), e: good })],
    [
      'another deploy or a rollback',
      'pruned',
      ['--prune'],
      () => deploy('pruned', { ...describeThree('x:2'), e: good }),
    ],
  ] as const)(
    '%s after its plan stops a deploy to %s before any write',
    async ([later, stack, flags, overtake], { expect }) => {
      for (const image of ['x:1', 'x:2']) await passes(deploy(stack, describeThree(image)));
      let isOvertaken = false;
      const overtaken = await runCommand(['stack', 'deploy', '-c', '-', ...flags, stack], {
        env: { TSCLUSTER_HOST: `unix://${host.socket}` },
        clock: realClock,
        stdin: JSON.stringify({ services: { d: good } }),
        createClient: async (endpoint) => {
          const client = createClient(endpoint);
          const checkPlan = client.checkPlan.bind(client);
          client.checkPlan = async (plan) => {
            const result = await checkPlan(plan);
            if (!isOvertaken) await passes(overtake());
            isOvertaken = true;
            return result;
          };
          return client;
        },
      });
      expect(overtaken).toMatchObject(
        failure(new RegExp(`${later} of stack ${stack} has begun.*\nThis deploy stops here`)),
      );
      const { stdout } = await run(`stack services --format {{.Name}} ${stack}`);
      expect(stdout.match(/_[a-d]$/gm)?.sort()).toEqual(['_a', '_b', '_c']);
    },
  );

  test('a bad release that swaps routes rolls back to what was before it', async ({ expect }) => {
    const [one, two] = ['a.localhost:80', 'b.localhost:80'];
    const state = async () => {
      const services: ApiService[] = JSON.parse((await run('service inspect swap_a swap_b')).stdout);
      return services.map(({ Spec }) => Spec);
    };
    await passes(deploy('swap', { a: { ...good, 'x-routes': [one] }, b: { ...good, 'x-routes': [two] } }));
    const before = await state();
    const policies = { update_config: { failure_action: 'rollback', monitor: '1m' }, rollback_config: quick };
    const bad = { image: 'x:2', command: crash, deploy: policies };
    const result = await deploy('swap', { a: { ...bad, 'x-routes': [two] }, b: { ...bad, 'x-routes': [one] } });
    expect(result).toMatchObject(failure(/rolled back/));
    await expect.poll(state).toEqual(before);

    const half = { a: { ...good, 'x-routes': [two] }, b: { ...bad, 'x-routes': [one] } };
    expect(await deploy('swap', half)).toMatchObject(failure(/rolled back/));
    await passes(run('stack rollback swap'));
    await expect.poll(state).toEqual(before);
  });

  test('ports follow a rename, a move, a swap and its rollback', async ({ expect }) => {
    const on = (...ports: number[]) => ({ ...good, ports: ports.map((port) => `${port}:80`) });
    const ports = async () => (await run('stack services --format {{.Ports}} ports')).stdout.match(/\d{5}/g);
    await passes(deploy('ports', { a: on(), old: on(18971) }));
    await passes(deploy('ports', { a: on(), b: on(18971) }));
    await passes(deploy('ports', { a: on(18971), b: on(18972) }));
    await passes(deploy('ports', { a: on(18972), b: on(18971) }));
    await expect.poll(ports).toEqual(['18972', '18971']);
    await passes(run('stack rollback ports'));
    await expect.poll(ports).toEqual(['18971', '18972']);
  });

  test.for([
    ['a', 18973],
    ['b', 18975],
    ['ab', 18977],
  ])('a swap of ports in which %s rolls back is undone by stack rollback', async ([failing, first], { expect }) => {
    const stack = `failed-${failing}`;
    const policies = { update_config: { failure_action: 'rollback', monitor: '1m' }, rollback_config: quick };
    const bad = { image: 'x:2', command: crash, deploy: policies };
    const on = (port, isBad) => ({ ...(isBad ? bad : good), ports: [`${port}:80`] });
    const ports = async () => (await run(`stack services --format {{.Ports}} ${stack}`)).stdout.match(/\d{5}/g);
    await passes(deploy(stack, { a: on(first), b: on(first + 1) }));
    const swapped = { a: on(first + 1, failing.includes('a')), b: on(first, failing.includes('b')) };
    // A quick rollback takes its port back before the other service gets it.
    expect(await deploy(stack, swapped)).toMatchObject(failure(/rolled back|already in use/));
    await passes(run(`stack rollback ${stack}`));
    await expect.poll(ports).toEqual([`${first}`, `${first + 1}`]);
  });
});

test('the wait outlasts the leader', async () => {
  const leader = await leaderOf(dev, host);
  host = dev.hosts.find((one) => one !== leader) ?? expect.fail();
  const waiting = deploy('led', {
    a: { ...good, deploy: { ...good.deploy, placement: { constraints: ['node.labels.go==1'] } } },
  });
  await exists('led_a');
  await host.ok(['dev', 'stop', leader.name]);
  await until(
    'a new leader',
    async () => (await run(`node update --label-add go=1 ${host.name}`)).code === 0 || undefined,
  );
  await passes(waiting);
});
