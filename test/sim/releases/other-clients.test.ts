/**
 * Docker's real clients, which know no write that waits, and that of the last release, before a
 * simulated cluster. None may exit with 0 on the old code.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { createApi } from '../../../src/api/index.ts';
import { FakeNode } from '../../../src/api/testing/fake-node.ts';
import { silentLog } from '../../../src/lib/log.ts';
import { replicasOf } from '../../../src/model/defaults.ts';
import { execute } from '../../e2e/hosts.ts';
import { hasPreviousCommit, lastRelease, previousProgram } from '../../e2e/previous-version.ts';
import { dockerClients } from '../../support/docker-client.ts';
import { isAll } from '../../support/tier.ts';
import { completed, describeServer, healthy, nameImage, Rig } from './rig.ts';

/** More looks than a client needs to watch the old tasks for their monitor period of a second. */
const looksMin = 10;

interface Ending {
  readonly code: number;
  readonly text: string;
  /** The images of `api` and `worker` that ran when the command exited. */
  readonly running: readonly string[];
}

/** The stack in words that all three clients read. A container of `gate` runs until the test ends it. */
function describeStack(migration: string, api: string, condition = 'none') {
  const labels = { 'tscluster.depends-on': 'shop_migrate=service_completed_successfully' };
  const { healthcheck, stop_grace_period, deploy } = describeServer(api);
  const restart_policy = { condition, delay: '1s' };
  const patience = { 'tscluster.update.progress-deadline': '12s' };
  return {
    migrate: { image: migration, deploy: { mode: 'replicated-job', restart_policy, labels: patience } },
    api: { image: api, healthcheck, stop_grace_period, deploy: { ...deploy, labels } },
  };
}

class Stage {
  readonly rig: Rig;
  readonly #dir = mkdtempSync(join(tmpdir(), 'tsc-clients-'));
  readonly #program: readonly string[];
  #looks = 0;

  static async open(program: readonly string[], services: object = describeStack('once:1', 'api:1')): Promise<Stage> {
    const stage = new Stage(await Rig.open(services), program);
    const { name, process } = stage.rig.world.leader();
    const info = { ...new FakeNode().info(), nodeId: name, hostname: name };
    const { backend } = process.manager;
    // These managers have no disk for images, so nobody has pushed one.
    const manager = new Proxy(backend, {
      get(_, key) {
        const value = key === 'images' ? { list: async () => [] } : backend[key];
        return typeof value === 'function' ? value.bind(backend) : value;
      },
    });
    const node = { manager: () => manager, info: () => info };
    const app = createApi({ node, clock: process.clock, log: silentLog, version: '0.0.0' });
    app.server.on('request', ({ url }) => void (stage.#looks += Number(url.includes('_up-to-date'))));
    await app.listen({ path: join(stage.#dir, 'api.sock') });
    onTestFinished(async () => {
      await app.close();
      rmSync(stage.#dir, { recursive: true });
    });
    return stage;
  }

  private constructor(rig: Rig, program: readonly string[]) {
    this.rig = rig;
    this.#program = program;
  }

  /** Runs a command while the cluster goes on. `meanwhile` runs once the command has waited a while. */
  async run(line: string, meanwhile?: () => unknown): Promise<Ending> {
    const host = `unix://${this.#dir}/api.sock`;
    const env = { HOME: this.#dir, DOCKER_CONFIG: this.#dir, DOCKER_HOST: host, TSCLUSTER_HOST: host };
    const [program, ...args] = [...this.#program, ...line.split(' ')];
    let ending: Ending | undefined;
    void execute(program, args, { env, timeoutMs: 60_000 }).then(({ code, stdout, stderr }) => {
      ending = { code, text: stdout + stderr, running: ['api', 'worker'].flatMap((key) => this.rig.listRunning(key)) };
    });
    let act = meanwhile;
    for (this.#looks = 0; ending === undefined; await setTimeout(10)) {
      await this.rig.world.pass(20);
      if (act === undefined || this.#looks < looksMin) continue;
      await act();
      act = undefined;
    }
    expect(act, `it has not waited: ${ending.text}`).toBeUndefined();
    return ending;
  }

  deploy(services: object, meanwhile?: () => unknown, flag = '--detach=false'): Promise<Ending> {
    const file = join(this.#dir, 'shop.yml');
    writeFileSync(file, JSON.stringify({ version: '3.8', services }));
    return this.run(`stack deploy ${flag} --resolve-image never -c ${file} shop`, meanwhile);
  }

  /** Starts the migration `gate:2` with our own client. */
  async migrate(): Promise<void> {
    await this.rig.update('migrate', '-d --image gate:2');
  }

  /** Lets the running container of `gate` exit. */
  async endGate(code: number): Promise<void> {
    const { world } = this.rig;
    const listGates = () =>
      world.agents.flatMap(({ executor, programs }) =>
        executor
          .running()
          .flatMap((id) => (nameImage(programs.starts.get(id).task.spec).startsWith('gate:') ? { executor, id } : [])),
      );
    await world.until(() => (listGates().length > 0 ? undefined : 'the gate runs'), 60_000);
    for (const { executor, id } of listGates()) executor.exit(id, code);
  }
}

const clients = dockerClients();
const update = 'service update --no-resolve-image';
const outcomes = [
  ['passes', 0, 'api:2'],
  ['fails', 1, 'api:1'],
] as const;

describe.for(clients)('$name', ({ name, path }) => {
  const withClient = test.skipIf(path === undefined);
  // CI gives the rarer cases to one of Docker's clients.
  const hasAllCases = isAll || name !== clients.at(-2)?.name;

  withClient.each(outcomes)('waits in an update for a migration that %s', async (_, code, image) => {
    const stage = await Stage.open([path]);
    await stage.migrate();
    const ending = await stage.run(`${update} --image api:2 shop_api`, () => stage.endGate(code));
    expect(ending, ending.text).toMatchObject({ code, running: [image] });
    if (code === 1) expect(ending.text).toContain('service shop_migrate comes first, but has failed');
  });

  withClient.each(outcomes)('waits in a deploy for a migration that %s', async (_, code, image) => {
    const stage = await Stage.open([path]);
    const ending = await stage.deploy(describeStack('gate:2', 'api:2'), () => stage.endGate(code));
    expect(ending, ending.text).toMatchObject({ code, running: [image] });
  });

  withClient('fails if somebody rolls its waiting write back', async () => {
    const stage = await Stage.open([path]);
    await stage.migrate();
    const rollBack = () => stage.rig.run('service rollback -d shop_api');
    const ending = await stage.run(`${update} --image api:2 shop_api`, rollBack);
    expect(ending, ending.text).toMatchObject({ code: 1, running: ['api:1'] });
  });

  if (!hasAllCases) return;

  withClient('rolls a waiting write back itself', async () => {
    const stage = await Stage.open([path]);
    await stage.migrate();
    await stage.rig.update('api', '-d --image api:2');
    const ending = await stage.run('service rollback shop_api');
    expect([ending.code, stage.rig.getService('api').next], ending.text).toEqual([0, undefined]);
  });

  withClient.each([
    ['passes', 0, 0],
    ['fails', 1, 1],
  ])('waits with a spec of no replicas for a migration that %s', async (_, code, replicas) => {
    const stage = await Stage.open([path]);
    await stage.migrate();
    const ending = await stage.run(`${update} --image api:2 --replicas 0 shop_api`, () => stage.endGate(code));
    expect([ending.code, replicasOf(stage.rig.getService('api').spec)], ending.text).toEqual([code, replicas]);
  });

  withClient.each(outcomes)('waits for a new service whose migration %s', async (_, code) => {
    const stage = await Stage.open([path]);
    const { migrate, api } = describeStack('gate:2', 'api:1');
    const ending = await stage.deploy({ migrate, api, worker: { ...api, image: 'worker:1' } }, () =>
      stage.endGate(code),
    );
    expect(ending, ending.text).toMatchObject({ code, running: code === 0 ? ['api:1', 'worker:1'] : ['api:1'] });
  });

  withClient('ships a release whose migration passes at its second attempt', async () => {
    const stage = await Stage.open([path]);
    const ending = await stage.deploy(describeStack('gate:2', 'api:2', 'on-failure'), async () => {
      await stage.endGate(1);
      await stage.endGate(0);
    });
    expect(ending, ending.text).toMatchObject({ code: 0, running: ['api:2'] });
  });

  withClient('fails with a migration that passes too late, scales the old code, and ships by a deploy', async () => {
    const stage = await Stage.open([path]);
    const { rig } = stage;
    const services = describeStack('bad:2', 'api:2', 'on-failure');
    const failed = await stage.deploy(services, () => rig.world.pass(20_000));
    expect(failed, failed.text).toMatchObject({ code: 1, running: ['api:1'] });
    rig.exits.bad = [500, 0];
    await rig.world.pass(60_000);
    const scaled = await stage.run('service scale shop_api=2');
    expect(scaled, scaled.text).toMatchObject({ code: 0, running: ['api:1', 'api:1'] });
    const shipped = await stage.deploy(services);
    expect(shipped, shipped.text).toMatchObject({ code: 0, running: expect.not.arrayContaining(['api:1']) });
  });

  withClient('scales and restarts at once while a write waits, and adds other changes to that write', async () => {
    const stage = await Stage.open([path]);
    const { rig } = stage;
    await stage.migrate();
    for (const flags of ['--image api:2', '--replicas 2', '--force', '--env-add A=1'])
      expect(await stage.run(`${update} -d ${flags} shop_api`)).toMatchObject({ code: 0 });
    await rig.world.pass(10_000);
    const describeTasks = () =>
      rig.listSpecs('api').map((spec) => `${nameImage(spec)} ${spec.ContainerSpec.Env ?? ''}`);
    expect([describeTasks(), rig.listSpecs('api')[0].ForceUpdate]).toEqual([['api:1 ', 'api:1 '], 1]);
    await stage.endGate(0);
    await rig.world.pass(20_000);
    expect(describeTasks()).toEqual(['api:2 A=1', 'api:2 A=1']);
  });

  withClient('waits for the run of a job that waits itself', async () => {
    const { migrate, api } = describeStack('once:1', 'api:1');
    const seed = { ...migrate, deploy: { ...migrate.deploy, labels: api.deploy.labels } };
    const stage = await Stage.open([path], { migrate, seed });
    await stage.migrate();
    const ending = await stage.run(`${update} --image once:2 shop_seed`, () => stage.endGate(0));
    expect(ending.code, ending.text).toBe(0);
    expect(stage.rig.transcript.join('\n')).toContain('seed starts once:2');
  });
});

// A file of one service stands for the random order in which Docker's client sends a stack.
describe.skipIf(clients.at(-1).path === undefined)("Docker's deploy sends new code before its migration", () => {
  const open = () => Stage.open([clients.at(-1).path]);
  const send = async (stage: Stage, services: object, thenMs: number) => {
    const { code, text } = await stage.deploy(services, undefined, '--detach=true');
    expect(code, text).toBe(0);
    await stage.rig.world.pass(thenMs);
  };

  test.each([
    ['api', 'once:1', ['api:1']],
    ['worker', 'long:1', []],
  ])('%s waits for it, although the deploy before has just run %s', async (key, earlier, running) => {
    const stage = await open();
    const { rig } = stage;
    rig.exits.long = [4_000, 0];
    const { migrate, api } = describeStack('gate:2', `${key}:2`);
    await send(stage, { migrate: { ...migrate, image: earlier } }, 2_000);
    await send(stage, { [key]: api }, 8_000);
    await send(stage, { migrate }, 2_000);
    expect(rig.listRunning(key)).toEqual(running);
    await stage.endGate(0);
    await rig.world.pass(8_000);
    expect(rig.listRunning(key)).toEqual([`${key}:2`]);
  });

  test('it starts after half a minute if none follows, and at once if the same deploy has sent it', async () => {
    const stage = await open();
    await send(stage, { api: describeStack('once:1', 'api:2').api }, 20_000);
    expect(stage.rig.listRunning('api')).toEqual(['api:1']);
    await stage.rig.world.pass(20_000);
    expect(stage.rig.listRunning('api')).toEqual(['api:2']);
    for (let tag = 3; tag < 8; tag++) {
      await send(stage, describeStack(`once:${tag}`, `api:${tag}`), 10_000);
      expect(stage.rig.listRunning('api')).toEqual([`api:${tag}`]);
    }
  });
});

test.skipIf(!hasPreviousCommit(lastRelease)).each([
  ['--wait', ...outcomes[0]],
  ['--wait', ...outcomes[1]],
  ['--rollback-on-failure', ...outcomes[1]],
])("the last release's deploy %s waits for a chain of depends_on whose migration %s", async (flag, _, code) => {
  const describeChain = (image: string, tag: number) => ({
    migrate: { image, restart: 'no', deploy: { update_config: { monitor: '1s' } } },
    api: describeServer(`api:${tag}`, { depends_on: { migrate: completed } }),
    worker: describeServer(`worker:${tag}`, { depends_on: { api: healthy } }),
  });
  const stage = await Stage.open([process.execPath, await previousProgram(lastRelease)], describeChain('once:1', 1));
  const ending = await stage.deploy(describeChain('gate:2', 2), () => stage.endGate(code), flag);
  expect(ending, ending.text).toMatchObject({
    code,
    running: code === 0 ? ['api:2', 'worker:2'] : ['api:1', 'worker:1'],
  });
});
