/**
 * Silence means that all is well. From the hosts, and from the messages that the receiver has
 * accepted, it checks that
 *
 * - a node or service that stays down for five minutes has been told as critical, and not as over;
 * - no fault, however it flaps, gives more than a few messages in half an hour.
 */
import { getReceiverUrl } from '../../src/model/cluster/notify.ts';
import type { Service } from '../../src/model/objects.ts';
import { isOneOff } from '../../src/model/services/one-off.ts';
import type { ClusterView } from '../../src/model/view.ts';
import { serviceProblems } from '../../src/problems/services.ts';
import { isMigration } from '../../src/releases/migration.ts';
import type { World } from './world.ts';

export const downLimitMs = 5 * 60_000;
const lookMs = 1_000;
/** A new leader may repeat a message. */
const flapping = { windowMs: 30 * 60_000, endsMax: 2, messagesMax: 8 };

export class Silence {
  /** The subjects that have stayed down for that long, such as `node a1`. */
  readonly checked = new Set<string>();
  readonly #world: World;
  readonly #downSince = new Map<string, number>();
  /** The titles, such as `node a1 (node-down)`, that the receiver takes to be critical. */
  readonly #told = new Set<string>();
  /** By subject, or by the line of an end: when messages have had it. */
  readonly #times = new Map<string, readonly number[]>();
  #lookAt = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** A receiver that fails can be told nothing, so the five minutes begin again. */
  refused(): void {
    this.#downSince.clear();
  }

  heard(message: string): void {
    const view = this.#world.leader()?.process?.store.view;
    // `reworded.test.ts` changes the case.
    const lines = message.toLowerCase().split('\n');
    for (const line of lines.filter((one) => one.startsWith('resolved: '))) {
      this.#told.delete(line.slice('resolved: '.length));
      this.#count(line, flapping.endsMax);
    }
    if (view === undefined) return;
    // A message that is full sends its reader to `doctor`.
    const isFull = /^and \d+ more/.test(lines.at(-1) ?? '');
    const hear = (subject: string, words: RegExp, codes: () => readonly string[]) => {
      const own = lines.filter((line) => /^(critical|warning): /.test(line) && words.test(line));
      if (own.length > 0) this.#count(subject, flapping.messagesMax);
      if (!isFull && !own.some((line) => line.startsWith('critical'))) return;
      for (const code of codes()) this.#told.add(`${subject} (${code})`);
    };
    for (const { id } of view.list('node')) hear(`node ${id}`, new RegExp(`: node ${id} is down`), () => ['node-down']);
    // Only the line of an end has the code.
    const problemsOf = serviceProblems(view, this.#world.clock.now());
    for (const service of view.list('service'))
      hear(`service ${service.spec.Name}`, new RegExp(` ${service.spec.Name}(?![\\w-])`), () =>
        problemsOf(service).flatMap(({ level, code }) => (level === 'advice' ? [] : code)),
      );
  }

  /** After every step. */
  step(): void {
    const now = this.#world.clock.monotonic();
    const view = now < this.#lookAt ? undefined : this.#world.leader()?.process?.store.view;
    if (view === undefined) return;
    this.#lookAt = now + lookMs;
    const down = getReceiverUrl(view, 'notify') === undefined ? [] : this.#down(view);
    for (const subject of this.#downSince.keys()) if (!down.includes(subject)) this.#downSince.delete(subject);
    for (const subject of down) {
      const since = this.#downSince.get(subject) ?? now;
      this.#downSince.set(subject, since);
      if (now - since < downLimitMs) continue;
      this.checked.add(subject);
      if (![...this.#told].some((title) => title.startsWith(`${subject} (`)))
        this.#world.violate({ invariant: 'silences', text: subject });
    }
  }

  #down(view: ClusterView): readonly string[] {
    const { agents } = this.#world;
    const running = agents.flatMap(({ executor }) => executor.running().map((id) => view.get('task', id)?.serviceId));
    const isOff = (id: string) => id.startsWith('a') && !agents.some(({ name, alive }) => name === id && alive);
    return [
      ...[...view.list('node')].flatMap(({ id }) => (isOff(id) ? `node ${id}` : [])),
      ...[...view.list('service')]
        .filter((service) => !running.includes(service.id) && shouldRun(view, service))
        .map(({ spec }) => `service ${spec.Name}`),
    ];
  }

  #count(what: string, limit: number): void {
    const now = this.#world.clock.monotonic();
    const times = [...(this.#times.get(what) ?? []).filter((at) => now - at < flapping.windowMs), now];
    this.#times.set(what, times);
    if (times.length > limit) this.#world.violate({ invariant: 'floods', text: `${times.length} times "${what}"` });
  }
}

/** Without a route or a port, a service may be meant to end, or to have no node. */
function shouldRun(view: ClusterView, service: Service): boolean {
  const { Mode, Labels, EndpointSpec, TaskTemplate } = service.spec;
  if (service.stopped || isOneOff(Labels) || isMigration(view, service)) return false;
  const isSite = 'tscluster.routes' in Labels || (EndpointSpec?.Ports ?? []).length > 0;
  if (Mode.Replicated === undefined) return isSite && Mode.Global !== undefined;
  return Mode.Replicated.Replicas !== 0 && (isSite || (TaskTemplate.RestartPolicy?.Condition ?? 'any') === 'any');
}
