/**
 * A second operator, who releases a web site without data among the faults and the other's
 * commands. `last-server.ts` judges what that stops.
 */
import { sleep } from '../../../src/lib/clock.ts';
import type { Service } from '../../../src/model/objects.ts';
import type { ServiceSpec } from '../../../src/model/spec.ts';
import { listenPort } from '../programs.ts';
import { withPlacement } from '../shapes.ts';
import type { Terminal } from './terminal.ts';

const name = 'shop';
/** `programs.ts` says what each does. */
const releases = ['good', 'late', 'late', 'deaf', 'deaf', 'crashing'] as const;

export class SiteCommands {
  readonly #terminal: Terminal;
  #count = 0;

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
  }

  async create(): Promise<void> {
    const terminal = this.#terminal;
    const spec: ServiceSpec = {
      Name: name,
      Labels: { 'tscluster.routes': `shop.test:${listenPort},tls=off`, 'tscluster.update.progress-deadline': '10s' },
      Mode: { Replicated: { Replicas: terminal.between(1, 2) } },
      TaskTemplate: { ContainerSpec: { Image: 'registry.example/good:0' }, RestartPolicy: { Delay: 1e9 } },
      UpdateConfig: {
        Order: terminal.oneIn(5) ? 'stop-first' : 'start-first',
        FailureAction: terminal.oneIn(3) ? 'pause' : 'rollback',
        Monitor: 3e9,
      },
    };
    await terminal.call(`create ${name}`, 'service.create', { spec });
  }

  /** Gives one command. The next often comes before this one has had its effect. */
  async act(): Promise<void> {
    const terminal = this.#terminal;
    await sleep(terminal.world.clock, terminal.between(200, 5_000));
    const service = terminal.view?.serviceByName(name);
    if (service === undefined) return;
    const { id, meta, spec } = service;
    const deploy = () => this.#update(service, this.#release(spec, terminal.pick(releases)));
    await terminal.pick<() => unknown>([
      ...Array.from({ length: 5 }, () => deploy),
      () => terminal.call(`roll ${name} back`, 'service.update', { id, version: meta.version, spec, rollback: true }),
      () => this.#update(service, { ...spec, Mode: { Replicated: { Replicas: terminal.between(1, 3) } } }),
      () => this.#update(service, withPlacement(spec, { Constraints: [`node.hostname!=${terminal.anyHost()}`] })),
      () => this.#crash(service),
    ])();
  }

  /** After the faults: a good release has to get through, whatever the others have left. */
  async mend(): Promise<void> {
    for (;;) {
      const { view, world } = this.#terminal;
      const service = view?.serviceByName(name);
      if (view !== undefined && service === undefined) return;
      if (service !== undefined) {
        const Labels = { 'tscluster.routes': service.spec.Labels['tscluster.routes'] };
        const spec = withPlacement({ ...service.spec, Labels }, { Constraints: [] });
        if (await this.#update(service, this.#release(spec, 'good'))) return;
      }
      await sleep(world.clock, 200);
    }
  }

  #release(spec: ServiceSpec, kind: string): ServiceSpec {
    const ContainerSpec = { Image: `registry.example/${kind}:${++this.#count}`, Env: [`ROUND=${this.#count}`] };
    return { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec } };
  }

  #crash({ id }: Service): void {
    const { view, world } = this.#terminal;
    const oldest = [...view.tasksOfService(id)].find((task) =>
      world.agents.some((host) => host.executor.exit(task.id, 1)),
    );
    world.trace(`operator: task ${oldest?.id} of ${name} crashes`);
  }

  async #update({ id, meta }: Service, spec: ServiceSpec): Promise<boolean> {
    const what = `update ${name} (${spec.Mode.Replicated.Replicas} ${spec.TaskTemplate.ContainerSpec.Image})`;
    return (await this.#terminal.call(what, 'service.update', { id, version: meta.version, spec })) === 'done';
  }
}
