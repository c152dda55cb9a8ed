/** A user who turns the tunnel on and off, and the invariants of those changes. */
import { sleep } from '../../src/lib/clock.ts';
import { ClusterError } from '../../src/lib/errors.ts';
import { between, type Random, seededRandom } from '../../src/lib/random.ts';
import { type DataPathMode, type DataPathOrder, dataPathOf } from '../../src/model/networks/data-path.ts';
import type { Cluster } from '../../src/model/objects.ts';
import type { ChangeEvent } from '../../src/model/view.ts';
import type { AgentHost } from './agent-host.ts';
import type { World } from './world.ts';

/** Where a node's packets go at each step, and from where it accepts them. */
const ways = {
  plain: { sends: 'in clear', accepts: ['in clear'] },
  listen: { sends: 'in clear', accepts: ['in clear', 'by tunnel'] },
  send: { sends: 'by tunnel', accepts: ['in clear', 'by tunnel'] },
  sealed: { sends: 'by tunnel', accepts: ['by tunnel'] },
} as const;

const orderOf = ({ executor }: AgentHost) => executor.networks?.state.self?.tunnel;

export class DataPaths {
  /** The turns during which the first agent gets no test packet. */
  readonly closed = new Set<number>();
  readonly #world: World;
  readonly #random: Random;
  /** The host that `closed` is about, until its node is removed. */
  #deaf: string | undefined;
  /**
   * Hosts that a restore has left at another step than the cluster, until they hear of it. The
   * backup cannot know their step, so only they are not promised to understand the others.
   */
  #behind = new Set<AgentHost>();
  /** The orders since then. One of the lost leader may still be on its way to such a host. */
  #orders: readonly DataPathOrder[] = [];
  #isStopped = false;

  constructor(world: World, seed: number) {
    this.#world = world;
    this.#random = seededRandom(-seed);
    const [first] = world.agents;
    this.#deaf = first?.name;
    if (first?.executor.networks !== undefined)
      first.executor.networks.hears = () => !this.closed.has(orderOf(first)?.turn ?? 0);
  }

  start(): void {
    this.closeSomeTurns();
    this.#world.run(this.#toggle());
  }

  closeSomeTurns(): void {
    for (let turn = 1; turn < 100; turn++) if (between(this.#random, 0, 5) === 0) this.closed.add(turn);
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Call once per commit. */
  committed(events: readonly ChangeEvent[]): void {
    for (const event of events) {
      if (event.table === 'node' && event.after === undefined && event.before?.id === this.#deaf)
        this.#deaf = undefined;
      if (event.table === 'cluster' && event.after !== undefined) this.#ordered(event.before, event.after);
    }
  }

  /** After every step: each node accepts what each other one sends. A host that is off counts too. */
  step(): void {
    for (const agent of this.#behind) {
      const { step = 'plain', turn = 0 } = orderOf(agent) ?? {};
      if (this.#orders.some((order) => order.step === step && order.turn === turn)) this.#behind.delete(agent);
    }
    const nodes = this.#world.agents.filter(
      (agent) => agent.executor.networks?.state.self !== undefined && !this.#behind.has(agent),
    );
    const waysOf = (agent: AgentHost) => ways[orderOf(agent)?.step ?? 'plain'];
    for (const from of nodes) {
      const { sends } = waysOf(from);
      const deaf = nodes.find((to) => !waysOf(to).accepts.some((way) => way === sends));
      if (deaf === undefined) continue;
      const text = `${from.name} sends ${sends}, which ${deaf.name} drops`;
      this.#world.violate({ invariant: 'drops', text });
    }
  }

  /** Why a change has not ended. */
  unfinished(): string | undefined {
    const { step = 'plain', wanted = 'plain' } = this.#world.leader()?.process?.store.view.cluster()?.dataPath ?? {};
    const last = wanted === 'plain' ? 'plain' : 'sealed';
    const late = this.#world.agents.find((agent) => (orderOf(agent)?.step ?? 'plain') !== last);
    return step === last && late === undefined ? undefined : `the data path is at ${step} on its way to ${wanted}`;
  }

  #ordered(before: Cluster | undefined, after: Cluster): void {
    const { step, turn } = dataPathOf(after);
    const { agents } = this.#world;
    const hasReached = (agent: AgentHost) => orderOf(agent)?.step === step && orderOf(agent)?.turn === turn - 1;
    const isTakenOver = turn !== dataPathOf(before).turn && agents.some(hasReached);
    if (before === undefined || isTakenOver) {
      const others = agents.filter((agent) => (orderOf(agent)?.step ?? 'plain') !== step);
      this.#behind = new Set(others);
      this.#orders = [];
    } else if (before.dataPath !== undefined && after.dataPath !== undefined)
      this.#triedFirst(before.dataPath, after.dataPath);
    this.#orders = [...this.#orders, dataPathOf(after)];
  }

  #triedFirst(before: DataPathOrder, after: DataPathOrder): void {
    if (this.#deaf !== undefined && ways[before.step].sends !== ways[after.step].sends && this.closed.has(before.turn))
      this.#world.fail(`traffic moves in turn ${after.turn}, although test packets were lost`);
  }

  async #toggle(): Promise<void> {
    const world = this.#world;
    for (;;) {
      await sleep(world.clock, between(this.#random, 100, 4_000));
      if (this.#isStopped) return;
      const process = world.leader()?.process;
      if (process?.clock.frozen !== false) continue;
      const mode: DataPathMode = process.store.view.cluster()?.dataPath?.wanted === 'encrypted' ? 'plain' : 'encrypted';
      process.manager.backend.call('cluster.dataPath', { mode }).catch((error: unknown) => {
        if (!(error instanceof ClusterError) || error.kind === 'internal') world.fail(String(error));
      });
    }
  }
}
