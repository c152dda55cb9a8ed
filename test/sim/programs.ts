/** What the programs of one host have really done. The image says whether and when one listens. */
import type { Clock } from '../../src/lib/clock.ts';
import type { AssignedTask } from '../../src/model/messages/assignment.ts';
import type { Listener } from '../../src/model/task.ts';
import type { MemoryExecutor } from '../../src/worker/executor/memory.ts';
import type { PortState } from '../../src/worker/network/network-driver.ts';

/** The port on which a program listens, unless its image names another, as in `web:on-3000`. */
export const listenPort = 80;
const listensAfterMs = { deaf: Number.POSITIVE_INFINITY, slow: 20_000, late: 5_000 };
/** A `crashing` program listens, and exits after this time. */
const crashMs = 1_500;
/** This container label gives a program a habit, which its later releases keep. */
export const habitLabel = 'habit';
/** A `slow-stop` takes this long, and the other habits end a program after this time. */
const habitMs = 8_000;

const portOf = ({ spec }: AssignedTask) => Number(/\bon-(\d+)/.exec(spec.ContainerSpec.Image)?.[1] ?? listenPort);
const isOnLoopback = ({ spec }: AssignedTask) => spec.ContainerSpec.Image.startsWith('loopback');

export class Programs {
  readonly #clock: Clock;
  readonly #executor: MemoryExecutor;
  /** By task, also those that have ended. */
  readonly starts = new Map<string, { readonly task: AssignedTask; readonly at: number; readonly listensAt: number }>();
  /** The tasks that have accepted a connection. */
  readonly answered = new Set<string>();
  /** The host's firewall drops its own connections to containers. */
  isFiltered = false;
  /** The host shows where its programs listen. Otherwise it cannot tell, as under gVisor. */
  showsListeners = false;
  /** Until this monotonic time, a habit may still end a program. */
  calmAt = 0;
  /** The services and variables with which a program has had its one end here. */
  readonly #ended = new Set<string>();

  constructor(clock: Clock, executor: MemoryExecutor) {
    this.#clock = clock;
    this.#executor = executor;
  }

  started(task: AssignedTask): void {
    const { Image } = task.spec.ContainerSpec;
    const [, kind = ''] = /\b(deaf|slow|late|crashing)\b/.exec(Image) ?? [];
    const afterMs = listensAfterMs[kind] ?? 0;
    if (kind === 'crashing') this.#clock.timer(crashMs, () => this.#executor.exit(task.id, 1));
    const at = this.#clock.monotonic();
    this.starts.set(task.id, { task, at, listensAt: at + afterMs });
    this.#followHabit(task);
  }

  #followHabit({ id, serviceId, spec }: AssignedTask): void {
    const habit = spec.ContainerSpec.Labels?.[habitLabel];
    const exitLater = () => this.#clock.timer(habitMs, () => this.#executor.exit(id, 0));
    if (habit === 'slow-stop') this.#executor.trap(id, exitLater);
    if (habit === 'exits') exitLater();
    const release = `${serviceId} ${spec.ContainerSpec.Env?.join()}`;
    if (!habit?.endsWith('-once') || this.#ended.has(release)) return;
    this.#ended.add(release);
    this.calmAt = this.#clock.monotonic() + 2 * habitMs;
    if (habit === 'exits-once') exitLater();
    else this.#clock.timer(habitMs, () => this.#executor.failCheck(id));
  }

  /** Lists the tasks that run, and do not listen, or not on a port that `listPorts` gives for them. */
  listSilent(listPorts = (_: AssignedTask): readonly number[] => []): readonly AssignedTask[] {
    const running = this.#executor.running().flatMap((id) => this.starts.get(id) ?? []);
    const isElsewhere = (task: AssignedTask) => listPorts(task).some((port) => port !== portOf(task));
    return running.flatMap(({ task, listensAt }) =>
      listensAt > this.#clock.monotonic() || isElsewhere(task) ? task : [],
    );
  }

  async listListeners(pid: number): Promise<readonly Listener[]> {
    for (const id of this.showsListeners ? this.#executor.running() : []) {
      const start = this.starts.get(id);
      if ((await this.#executor.processes(id))[0].pid === pid && start?.listensAt <= this.#clock.monotonic())
        return [{ address: isOnLoopback(start.task) ? '127.0.0.1' : '0.0.0.0', port: portOf(start.task) }];
    }
    return [];
  }

  check(address: string, port: number): PortState {
    if (this.isFiltered) return 'unknown';
    const id = this.#executor.running().find((one) => this.#executor.networks?.gatewayOf(one) === address);
    const start = this.starts.get(id ?? '');
    if (start === undefined || port !== portOf(start.task) || start.listensAt > this.#clock.monotonic())
      return 'closed';
    if (isOnLoopback(start.task)) return 'closed';
    this.answered.add(start.task.id);
    return 'open';
  }
}
