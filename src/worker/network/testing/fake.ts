/**
 * A network driver in memory, for tests of its users. The object is the host, and `reopen` starts
 * another daemon on it. It passes the same contract as the real driver.
 */

import { defined } from '../../../lib/defined.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { Listeners } from '../../../lib/listeners.ts';
import { emptyNetworkState, type NetworkState } from '../../../model/networks/network.ts';
import type { NetworkProblem } from '../../../model/objects.ts';
import type { PortConfig } from '../../../model/spec.ts';
import type { HostPort } from '../../../model/values/ports.ts';
import { KnownState } from '../known-state.ts';
import type { NetworkDriver, Sandbox, SandboxRequest } from '../network-driver.ts';
import { readRequest } from '../readers.ts';
import { nextAddress } from '../sandboxes.ts';

interface Lasting {
  readonly sandboxes: Map<string, Sandbox>;
  /** Ports by task: what it asked for, and what it has. */
  readonly wanted: Map<string, readonly HostPort[]>;
  readonly ports: Map<string, readonly PortConfig[]>;
  readonly known: KnownState;
  lastGateway: string | undefined;
  lastPort: number;
}

export class FakeNetworkDriver implements NetworkDriver {
  readonly #lasting: Lasting;
  readonly #handlers = new Listeners<[problems: readonly NetworkProblem[]]>();
  #problems: readonly NetworkProblem[] = [];
  #inPlace: NetworkState | undefined;
  #fails = false;

  constructor(
    lasting: Lasting = {
      sandboxes: new Map(),
      wanted: new Map(),
      ports: new Map(),
      known: new KnownState(),
      lastGateway: undefined,
      lastPort: 32_768,
    },
  ) {
    this.#lasting = lasting;
  }

  /** Returns the driver of the next daemon on the same host. */
  reopen(): FakeNetworkDriver {
    return new FakeNetworkDriver(this.#lasting);
  }

  get state(): NetworkState {
    return this.#lasting.known.current;
  }

  setProblems(problems: readonly NetworkProblem[]): void {
    this.#problems = problems;
    this.#handlers.emit(problems);
  }

  /** While `fails` is set, no state is applied. Clearing it applies the latest state. */
  setFailing(fails: boolean): void {
    this.#fails = fails;
    if (fails || this.#inPlace === this.#lasting.known.current) return;
    this.#inPlace = this.#lasting.known.current;
    this.#handlers.emit(this.#problems);
  }

  async start(): Promise<void> {}

  async attach(asked: SandboxRequest, signal: AbortSignal): Promise<Sandbox> {
    const request = readRequest(asked);
    if (request.mode === 'own') await this.#lasting.known.selfFor(request, signal);
    const known = this.#lasting.sandboxes.get(request.taskId);
    if (known !== undefined) return known;
    if (request.mode !== 'own') return this.#keep(request, undefined);
    const subnet = this.#lasting.known.current.self?.gatewaySubnet ?? '';
    const taken = new Set([...this.#lasting.sandboxes.values()].flatMap(({ gateway }) => gateway ?? []));
    const gateway = nextAddress(subnet, taken, this.#lasting.lastGateway);
    if (gateway === undefined) throw new ClusterError('exhausted', `no address left in ${subnet}`);
    this.#lasting.lastGateway = gateway;
    return this.#keep(request, gateway);
  }

  async publish(taskId: string): Promise<readonly PortConfig[]> {
    const { ports: known, sandboxes, wanted } = this.#lasting;
    if (!sandboxes.has(taskId)) throw new ClusterError('failed_precondition', `task ${taskId} has no network here`);
    const before = known.get(taskId);
    if (before !== undefined) return before;
    const hostPorts = wanted.get(taskId) ?? [];
    for (const { port, protocol } of hostPorts) this.#checkPort(port, protocol);
    const ports = hostPorts.map(({ port, protocol, target, hostIp }) => ({
      Protocol: protocol,
      TargetPort: target,
      PublishedPort: port || this.#freePort(),
      PublishMode: 'host',
      ...defined({ HostIP: hostIp }),
    }));
    known.set(taskId, ports);
    return ports;
  }

  async detach(taskId: string): Promise<void> {
    this.#lasting.known.cancel(taskId, new ClusterError('cancelled', `task ${taskId} is removed`));
    this.#lasting.ports.delete(taskId);
    this.#lasting.wanted.delete(taskId);
    this.#lasting.sandboxes.delete(taskId);
  }

  async list(): Promise<readonly string[]> {
    return [...this.#lasting.sandboxes.keys()];
  }

  async apply(state: NetworkState): Promise<readonly NetworkProblem[]> {
    this.#lasting.known.set(state);
    if (!this.#fails) this.#inPlace = state;
    return this.#problems;
  }

  inPlace(): NetworkState | undefined {
    return this.#inPlace;
  }

  onProblems(handle: (problems: readonly NetworkProblem[]) => void): void {
    this.#handlers.add(handle);
  }

  async close(): Promise<void> {
    this.#lasting.known.cancelAll(new ClusterError('cancelled', 'the network driver stops'));
  }

  async destroy(): Promise<void> {
    this.#lasting.sandboxes.clear();
    this.#lasting.wanted.clear();
    this.#lasting.ports.clear();
    this.#lasting.known.set(emptyNetworkState);
    this.#inPlace = undefined;
    this.#lasting.lastGateway = undefined;
  }

  #keep({ taskId, mode, hostPorts }: SandboxRequest, gateway: string | undefined): Sandbox {
    this.#lasting.wanted.set(taskId, mode === 'own' ? hostPorts : []);
    const sandbox: Sandbox = {
      taskId,
      netnsPath: mode === 'host' ? '' : `/run/netns/fake-${taskId}`,
      ...defined({ gateway }),
      hostsPath: `/fake/${taskId}/hosts`,
      resolvConfPath: `/fake/${taskId}/resolv.conf`,
      hostnamePath: `/fake/${taskId}/hostname`,
    };
    this.#lasting.sandboxes.set(taskId, sandbox);
    return sandbox;
  }

  /** Returns the next port of the ephemeral range. */
  #freePort(): number {
    this.#lasting.lastPort += 1;
    return this.#lasting.lastPort;
  }

  #checkPort(port: number, protocol: string): void {
    if (port === 0) return;
    for (const [taskId, ports] of this.#lasting.ports) {
      const clash = ports.some((own) => own.PublishedPort === port && own.Protocol === protocol);
      if (!clash) continue;
      const text = `Bind for 0.0.0.0:${port}/${protocol} failed: port is already allocated (task ${taskId})`;
      throw new ClusterError('failed_precondition', text);
    }
  }
}
