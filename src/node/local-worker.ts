/** The worker half of this process: the agent with the real executor behind it. */
import type { Clock } from '../lib/clock.ts';
import type { Log } from '../lib/log.ts';
import type { Random } from '../lib/random.ts';
import type { DesiredCertificate, ManagerPeer } from '../model/assignment.ts';
import type { NodeCertificate } from '../model/objects.ts';
import type { NodeRole } from '../model/spec.ts';
import { isTerminal, TaskState } from '../model/task-state.ts';
import type { Dialer } from '../rpc/port.ts';
import { type Agent, type AgentActivity, createAgent } from '../worker/agent.ts';
import type { Examiner } from '../worker/examiner.ts';
import type { Executor, ProblemSource } from '../worker/executor/port.ts';
import type { NetworkStateDriver } from '../worker/network/network-driver.ts';
import type { TaskDb } from '../worker/task-db.ts';

/** What a worker needs of this machine; the same before and after joining. */
export interface WorkerParts {
  readonly executor: Executor;
  /** Absent: this node has no networks. */
  readonly network?: NetworkStateDriver | undefined;
  /** Absent: this node has no real disk or network to examine. */
  readonly examiner?: Examiner | undefined;
  /** A fresh handle on the tasks kept on disk. */
  openTaskDb(): TaskDb;
}

export interface LocalWorkerOptions {
  readonly parts: WorkerParts;
  readonly nodeId: string;
  readonly addr: string;
  readonly dataPathAddr?: () => string | undefined;
  readonly dialer: Dialer;
  readonly managers: readonly ManagerPeer[];
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly managerProblems: ProblemSource;
  readonly certificate: () => NodeCertificate;
  readonly onRole: (role: NodeRole) => void;
  readonly onCertificate: (desired: DesiredCertificate) => void;
  readonly onManagers: (peers: readonly ManagerPeer[]) => void;
  readonly recoveredAt: number;
  readonly onRecovered: (recoveredAt: number) => void;
  readonly onRemoved: () => Promise<unknown>;
  readonly standing: 'member' | 'removed' | 'alone';
}

export class LocalWorker {
  readonly #agent: Agent;
  readonly #network: NetworkStateDriver | undefined;

  constructor(options: LocalWorkerOptions) {
    const { parts, log, ...rest } = options;
    const { executor, network, examiner, openTaskDb } = parts;
    this.#network = network;
    this.#agent = createAgent({ ...rest, executor, network, examiner, db: openTaskDb(), log: log.part('agent') });
  }

  get agent(): AgentActivity {
    return this.#agent;
  }

  start(): Promise<void> {
    return this.#agent.start();
  }

  /** Containers keep running. */
  stop(): Promise<void> {
    return this.#agent.stop();
  }

  /** Stops and removes every container of the cluster, and its networks. */
  async leave(): Promise<void> {
    try {
      await this.#agent.leave();
    } finally {
      await this.#network?.destroy();
    }
  }

  halt(): Promise<void> {
    return this.#agent.halt();
  }

  connected(): boolean {
    return this.#agent.connected();
  }

  networks(): ReturnType<Agent['networks']> {
    return this.#agent.networks();
  }

  setManagers(peers: readonly ManagerPeer[]): void {
    this.#agent.setManagers(peers);
  }

  /** Opens a new session, so that a new certificate takes effect. */
  reconnect(): void {
    this.#agent.reconnect();
  }

  /** Reports a changed data path, or changed trust roots, for which the managers wait. */
  describe(): Promise<void> {
    return this.#agent.describe();
  }

  containers(): { readonly running: number; readonly stopped: number } {
    const states = this.#agent.tasks().map(({ status }) => status.state);
    const running = states.filter((state) => state === TaskState.running).length;
    return { running, stopped: states.filter(isTerminal).length };
  }
}
