/** A user who turns the tunnel on and off, and the invariants of those changes. */
import { sleep } from '../../src/lib/clock.ts';
import { ClusterError } from '../../src/lib/errors.ts';
import { between, type Random, seededRandom } from '../../src/lib/random.ts';
import type { DataPathMode, DataPathOrder } from '../../src/model/data-path.ts';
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
  /** The hosts that have not left the step which they had when the cluster was restored. */
  #lostSteps = new Map<AgentHost, DataPathOrder['step']>();
  #restoredStep: DataPathOrder['step'] = 'plain';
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

  recovered(): void {
    this.#lostSteps = new Map(this.#world.agents.map((agent) => [agent, orderOf(agent)?.step ?? 'plain']));
  }

  /** The host still follows the lost cluster, and the restored one has begun at another step. */
  followsLostOrder(agent: AgentHost): boolean {
    return (this.#lostSteps.get(agent) ?? this.#restoredStep) !== this.#restoredStep;
  }

  /** Call once per commit. */
  committed(events: readonly ChangeEvent[]): void {
    for (const event of events) {
      if (event.table === 'node' && event.after === undefined && event.before?.id === this.#deaf)
        this.#deaf = undefined;
      if (event.table === 'cluster' && event.before === undefined)
        this.#restoredStep = event.after?.dataPath?.step ?? 'plain';
      if (event.table === 'cluster' && event.before?.dataPath !== undefined && event.after?.dataPath !== undefined)
        this.#triedFirst(event.before.dataPath, event.after.dataPath);
    }
  }

  /** After every step: each node accepts what each other one sends. A host that is off counts too. */
  step(): void {
    for (const [agent, step] of this.#lostSteps)
      if ((orderOf(agent)?.step ?? 'plain') !== step) this.#lostSteps.delete(agent);
    const nodes = this.#world.agents.filter(({ executor }) => executor.networks?.state.self !== undefined);
    const waysOf = (agent: AgentHost) => ways[orderOf(agent)?.step ?? 'plain'];
    for (const from of nodes) {
      const { sends } = waysOf(from);
      const deaf = nodes.find((to) => !waysOf(to).accepts.some((way) => way === sends));
      if (deaf === undefined) continue;
      const text = `${from.name} sends ${sends}, which ${deaf.name} drops`;
      this.#world.violate({ invariant: 'drops', text, hosts: [from.name, deaf.name] });
    }
  }

  /** Why a change has not ended. */
  unfinished(): string | undefined {
    const { step = 'plain', wanted = 'plain' } = this.#world.leader()?.process?.store.view.cluster()?.dataPath ?? {};
    const last = wanted === 'plain' ? 'plain' : 'sealed';
    const late = this.#world.agents.find((agent) => (orderOf(agent)?.step ?? 'plain') !== last);
    return step === last && late === undefined ? undefined : `the data path is at ${step} on its way to ${wanted}`;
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
