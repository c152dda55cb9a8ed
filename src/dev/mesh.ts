/** A node's share of the ingress: the published ports that it listens on, and their backends. */

import type { Cancel, Clock } from '../lib/clock.ts';
import { messageOf } from '../lib/errors.ts';
import { emptyNetworkState, type NetworkState } from '../model/networks/network.ts';
import type { NetworkProblem } from '../model/objects.ts';
import type { RouteAnswers } from '../model/routes/proxy.ts';
import type { NetworkStateDriver } from '../worker/network/network-driver.ts';
import type { PublishedPorts } from './ports.ts';
import { DevProxy } from './proxy.ts';

export interface MeshOptions {
  readonly clock: Clock;
  /** The node's name. */
  readonly owner: string;
  readonly ports: PublishedPorts;
  /** What the containers are attached to. */
  readonly networks: NetworkStateDriver | undefined;
}

/** How soon a port that another program has is tried again. */
const retryMs = 2_000;

export class Mesh implements NetworkStateDriver {
  readonly proxy = new DevProxy(
    () => this.#state,
    () => this.#options.clock.now(),
  );
  readonly #options: MeshOptions;
  readonly #listening = new Set<number>();
  #state: NetworkState = emptyNetworkState;
  #problems = '';
  #report: (problems: readonly NetworkProblem[]) => void = () => {};
  #cancelRetry: Cancel = () => {};

  constructor(options: MeshOptions) {
    this.#options = options;
  }

  async apply(state: NetworkState): Promise<readonly NetworkProblem[]> {
    const isSame = state.services === this.#state.services;
    this.#state = state;
    await this.#options.networks?.apply(state);
    // Most changes are those of tasks, and every node on their network gets each of them.
    return isSame && this.#problems === '[]' ? [] : this.#publish();
  }

  onProblems(report: (problems: readonly NetworkProblem[]) => void): void {
    this.#report = report;
  }

  async routeAnswers(): Promise<RouteAnswers> {
    return this.proxy.answers();
  }

  async destroy(): Promise<void> {
    this.#state = emptyNetworkState;
    await this.#publish();
  }

  /** Lists the ids of the healthy tasks behind the port, on whatever node. */
  targetsOf(port: number): readonly string[] {
    const { services, tasks } = this.#state;
    const isBehind = (serviceId: string) => services.get(serviceId)?.ports.some(({ published }) => published === port);
    const behind = [...tasks.values()].filter(({ active, serviceId }) => active && isBehind(serviceId));
    return behind.map(({ taskId }) => taskId);
  }

  async #publish(): Promise<readonly NetworkProblem[]> {
    const { ports, owner, clock } = this.#options;
    const publishing = [...this.#state.services.values()].filter((service) => service.ports.length > 0);
    const wanted = publishing.flatMap((service) =>
      service.ports.filter(({ protocol }) => protocol === 'tcp').map(({ published }) => ({ service, published })),
    );
    for (const port of this.#listening) {
      if (wanted.some(({ published }) => published === port)) continue;
      this.#listening.delete(port);
      ports.release(port, owner);
    }
    const problems: NetworkProblem[] = [];
    for (const { service, published } of wanted) {
      if (this.#listening.has(published)) continue;
      this.#listening.add(published);
      try {
        await ports.acquire(published, owner);
      } catch (error) {
        this.#listening.delete(published);
        const message = `published port ${published}/tcp of service ${service.name}: ${messageOf(error)}`;
        problems.push({ serviceId: service.id, message });
      }
    }
    this.#cancelRetry();
    if (problems.length > 0) this.#cancelRetry = clock.timer(retryMs, () => void this.#tryAgain());
    this.#problems = JSON.stringify(problems);
    return problems;
  }

  async #tryAgain(): Promise<void> {
    const before = this.#problems;
    const problems = await this.#publish();
    if (this.#problems !== before) this.#report(problems);
  }
}
