/** How a simulated user reaches the cluster, and what can be known about a command's outcome. */
import { deadline } from '../../../src/lib/clock.ts';
import { ClusterError, type ErrorKind } from '../../../src/lib/errors.ts';
import { between, type Random } from '../../../src/lib/random.ts';
import type { ControlMethod, ControlRequest, ManagerBackend } from '../../../src/model/messages/control.ts';
import type { Service } from '../../../src/model/objects.ts';
import { isOneOff } from '../../../src/model/services/one-off.ts';
import type { ClusterView } from '../../../src/model/view.ts';
import type { ManagerHost } from '../manager-host.ts';
import type { World } from '../world.ts';
import { writesTokens } from './data/applications.ts';

export type Outcome = 'done' | 'refused' | 'unknown';

type Command = (backend: ManagerBackend) => Promise<unknown>;

export interface Answer {
  readonly outcome: Outcome;
  /** The error's message. */
  readonly said: string;
}

const patienceMs = 5_000;
/** A request without an answer may take effect this much later, as when its leader was frozen. */
const lateMs = 20_000;
const refusals: readonly ErrorKind[] = ['invalid', 'not_found', 'already_exists', 'conflict', 'failed_precondition'];

export class Terminal {
  readonly world: World;
  /** The error of the last command that has ended. */
  lastSaid = '';
  readonly #random: Random;
  /** By the id of a service or the name of a volume: until when a command on it may take effect. */
  readonly #commanded = new Map<string, number>();

  constructor(world: World, random: Random) {
    this.world = world;
    this.#random = random;
  }

  get view(): ClusterView | undefined {
    return this.world.leader()?.process?.store.view;
  }

  /** The services that have volumes, but for those of `DataOperator`. A one-off task is no service to its user. */
  get services(): readonly Service[] {
    return [...(this.view?.list('service') ?? [])].filter(
      ({ spec }) => spec.TaskTemplate.ContainerSpec.Mounts && !isOneOff(spec.Labels) && !writesTokens(spec.Labels),
    );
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

  commandedUntil(subject: string): number {
    return this.#commanded.get(subject) ?? -1;
  }

  /** The leader's loops act on a command a moment after its answer. */
  isAtWorkOn(volume: string): boolean {
    return this.commandedUntil(volume) + patienceMs > this.world.clock.monotonic();
  }

  /** Notes that `command` is about these services or volumes. */
  async about(subjects: readonly string[], command: () => Promise<Outcome>): Promise<Outcome> {
    const before = subjects.map((subject) => [subject, this.commandedUntil(subject)] as const);
    for (const subject of subjects) this.#commanded.set(subject, Number.POSITIVE_INFINITY);
    const outcome = await command();
    const until = this.world.clock.monotonic() + (outcome === 'unknown' ? lateMs : 0);
    for (const [subject, earlier] of before) this.#commanded.set(subject, Math.max(earlier, until));
    return outcome;
  }

  call<M extends ControlMethod>(what: string, method: M, request: ControlRequest<M>): Promise<Outcome> {
    const ids = method.startsWith('service.') && 'id' in request ? [String(request.id)] : [];
    return this.about(ids, () => this.run(what, (backend) => backend.call(method, request)));
  }

  async run(what: string, command: Command): Promise<Outcome> {
    return (await this.attempt(what, command)).outcome;
  }

  async attempt(what: string, command: Command): Promise<Answer> {
    const { world } = this;
    const process = world.leader()?.process;
    if (process?.clock.frozen !== false) return { outcome: 'refused', said: 'nobody leads' };
    world.trace(`operator: ${what}`);
    const answer = await this.send(process, command);
    world.trace(`operator: ${what}: ${answer.outcome} ${answer.said}`);
    this.lastSaid = answer.said;
    return answer;
  }

  /** An error that implies a bug is thrown. */
  async send({ manager }: NonNullable<ManagerHost['process']>, command: Command): Promise<Answer> {
    try {
      const silence = () => new ClusterError('deadline', 'no answer');
      await deadline(this.world.clock, patienceMs, command(manager.backend), silence);
      return { outcome: 'done', said: '' };
    } catch (error) {
      if (!(error instanceof ClusterError) || error.kind === 'internal') throw error;
      return { outcome: refusals.includes(error.kind) ? 'refused' : 'unknown', said: error.message };
    }
  }
}
