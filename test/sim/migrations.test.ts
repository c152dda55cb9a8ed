/**
 * Releases under random faults. Each has a new secret, a migration that may fail, and a client that
 * may leave at any step. The checks look at what the containers get, not at the store.
 */
import { expect, test } from 'vitest';
import { between, seededRandom } from '../../src/lib/random.ts';
import type { ManagerBackend } from '../../src/model/messages/control.ts';
import type { Labels, ServiceSpec } from '../../src/model/spec.ts';
import type { Executor } from '../../src/worker/executor/port.ts';
import { listSeeds } from '../support/tier.ts';
import { World } from './world.ts';

const dependsOn = { 'tscluster.depends-on': 'migrate=service_completed_successfully' };
const secretOf = (release: number) => ({ Name: 'password', Labels: {}, Data: btoa(`app:${release}`) });

class Releases {
  readonly world: World;
  /** The newest image whose migration has exited with 0. It includes the earlier ones. */
  #migrated = '';
  readonly #migrations = new Map<string, string>();
  readonly #broken = new Set<string>();
  /** The images of the dependant's containers, by task. */
  readonly #started = new Map<string, string>();
  readonly #labels: Labels;

  constructor(seed: number, labels: Labels = dependsOn) {
    this.#labels = labels;
    this.world = new World(seed, { sabotage: { executor: (executor) => this.#watch(executor) } });
    // The world's workload and faults end the containers of jobs.
    for (const { executor } of this.world.agents) {
      const exit = executor.exit.bind(executor);
      executor.exit = (taskId, given) => {
        const image = this.#migrations.get(taskId) ?? '';
        const code = this.#broken.has(image) ? 1 : given;
        if (code === 0 && executor.isRunning(taskId) && image > this.#migrated) this.#migrated = image;
        return exit(taskId, code);
      };
    }
  }

  #watch(executor: Executor): Executor {
    const controller: Executor['controller'] = (task, dependencies) => {
      const inner = executor.controller(task, dependencies);
      const { Image, Secrets = [] } = task.spec.ContainerSpec;
      return {
        ...inner,
        prepare: (signal) => {
          for (const { SecretID } of Secrets) {
            const got = dependencies.secret(SecretID);
            if (got !== undefined && atob(got.spec.Data) !== Image) this.world.fail(`${Image} got another secret`);
          }
          return inner.prepare(signal);
        },
        start: async (signal) => {
          if (task.serviceName === 'shop') this.#started.set(task.id, Image);
          if (task.serviceName === 'shop' && Image > this.#migrated)
            this.world.fail(`${Image} starts before its migration`);
          if (task.serviceName === 'migrate') this.#migrations.set(task.id, Image);
          await inner.start(signal);
        },
      };
    };
    return new Proxy(executor, {
      get: (target, key) => {
        const value: unknown = key === 'controller' ? controller : Reflect.get(target, key);
        return typeof value === 'function' ? value.bind(target) : value;
      },
    });
  }

  /** Repeats the request until a leader has acknowledged it. */
  async send(request: (backend: ManagerBackend) => Promise<unknown>): Promise<void> {
    for (let attempt = 0; attempt < 200; attempt++) {
      const backend = this.world.leader()?.process?.manager.backend;
      let isDone = false;
      if (backend !== undefined)
        request(backend).then(
          () => (isDone = true),
          () => {},
        );
      await this.world.pass(500);
      if (isDone) return;
    }
    expect.fail('no leader takes the request');
  }

  #put(Name: string, release: number, more: Pick<ServiceSpec, 'Mode' | 'Labels'>): Promise<void> {
    return this.send((backend) => {
      const File = { Name: 'password', UID: '0', GID: '0', Mode: 292 };
      const Secrets = [{ File, SecretName: 'password', SecretID: backend.view.secretByName('password')?.id ?? '' }];
      const spec = { Name, ...more, TaskTemplate: { ContainerSpec: { Image: `app:${release}`, Secrets } } };
      const version = backend.view.serviceByName(Name)?.meta.version;
      return version === undefined
        ? backend.call('service.create', { spec })
        : backend.call('service.update', { id: Name, version, spec });
    });
  }

  async deploy(release: number, { isBroken = false, steps = 3, secret = release } = {}): Promise<void> {
    if (isBroken) this.#broken.add(`app:${release}`);
    await this.send((backend) => {
      const [spec, version] = [secretOf(secret), backend.view.secretByName('password')?.meta.version];
      return version === undefined
        ? backend.call('secret.create', { spec })
        : backend.call('secret.update', { id: 'password', version, spec });
    });
    if (steps > 1) await this.#put('migrate', release, { Labels: {}, Mode: { ReplicatedJob: {} } });
    if (steps > 2)
      await this.#put('shop', release, { Labels: this.#labels, Mode: { Replicated: { Replicas: 2 + (release % 2) } } });
  }

  runs(release: number): Promise<void> {
    return this.world.until(() => {
      const images = this.world.agents.flatMap(({ executor }) =>
        executor.running().flatMap((id) => this.#started.get(id) ?? []),
      );
      return images.length > 1 && images.every((image) => image === `app:${release}`)
        ? undefined
        : `running: ${images.join()}`;
    }, 180_000);
  }
}

test.each(listSeeds(1, 3))(
  'tasks get the secret of their spec, and start after their migration (seed %i)',
  async (seed) => {
    const releases = new Releases(seed);
    const { world } = releases;
    const random = seededRandom(seed);
    await world.setUp();
    await releases.deploy(1);
    await releases.runs(1);
    world.faults.start();
    for (let release = 2; release < 9; release++) {
      await releases.deploy(release, { isBroken: between(random, 0, 2) === 0, steps: between(random, 1, 6) });
      await world.pass(between(random, 0, 15_000));
    }
    world.faults.stop();
    await releases.deploy(9);
    await releases.runs(9);
    for (const id of ['shop', 'migrate']) await releases.send((backend) => backend.call('service.remove', { id }));
    await world.until(
      () => (world.leader()?.process?.store.view.count('secret') === 1 ? undefined : 'old versions stay'),
      120_000,
    );
  },
);

test.each([
  ['starts before its migration', {}, 1],
  ['got another secret', dependsOn, 2],
])('the checks see a task that %s', async (message, labels, secret) => {
  const releases = new Releases(1, labels);
  await releases.world.setUp();
  await expect(releases.deploy(1, { secret }).then(() => releases.runs(1))).rejects.toThrow(message);
});
