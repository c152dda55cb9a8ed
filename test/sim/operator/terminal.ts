/** How a simulated user reaches the cluster, and what can be known about a command's outcome. */
import { deadline } from '../../../src/lib/clock.ts';
import { ClusterError, type ErrorKind } from '../../../src/lib/errors.ts';
import { between, type Random } from '../../../src/lib/random.ts';
import type { ControlMethod, ControlRequest, ManagerBackend } from '../../../src/model/messages/control.ts';
import type { Service } from '../../../src/model/objects.ts';
import type { ClusterView } from '../../../src/model/view.ts';
import type { World } from '../world.ts';

export type Outcome = 'done' | 'refused' | 'unknown';

const patienceMs = 5_000;
const refusals: readonly ErrorKind[] = ['invalid', 'not_found', 'already_exists', 'conflict', 'failed_precondition'];

export class Terminal {
  readonly world: World;
  readonly #random: Random;

  constructor(world: World, random: Random) {
    this.world = world;
    this.#random = random;
  }

  get view(): ClusterView | undefined {
    return this.world.leader()?.process?.store.view;
  }

  /** The services that have volumes. */
  get services(): readonly Service[] {
    return [...(this.view?.list('service') ?? [])].filter(({ spec }) => spec.TaskTemplate.ContainerSpec.Mounts);
  }

  between(low: number, high: number): number {
    return between(this.#random, low, high);
  }

  oneIn(cases: number): boolean {
    return this.between(1, cases) === 1;
  }

  pick<T>(items: readonly T[]): T | undefined {
    return items[this.between(0, Math.max(0, items.length - 1))];
  }

  anyHost(): string {
    return this.pick(this.world.agents)?.name ?? '';
  }

  call<M extends ControlMethod>(what: string, method: M, request: ControlRequest<M>): Promise<Outcome> {
    return this.run(what, (backend) => backend.call(method, request));
  }

  /** An error that implies a bug is thrown. */
  async run(what: string, command: (backend: ManagerBackend) => Promise<unknown>): Promise<Outcome> {
    const { world } = this;
    const process = world.leader()?.process;
    if (process?.clock.frozen !== false) return 'refused';
    world.trace(`operator: ${what}`);
    try {
      const silence = () => new ClusterError('deadline', 'no answer');
      await deadline(world.clock, patienceMs, command(process.manager.backend), silence);
      world.trace(`operator: ${what}: done`);
      return 'done';
    } catch (error) {
      if (!(error instanceof ClusterError) || error.kind === 'internal') throw error;
      const outcome = refusals.includes(error.kind) ? 'refused' : 'unknown';
      world.trace(`operator: ${what}: ${outcome}: ${error.message}`);
      return outcome;
    }
  }
}
