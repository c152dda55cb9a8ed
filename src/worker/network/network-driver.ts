/**
 * The contract of a node's network driver. Containers are created in a network namespace that it
 * prepares; they keep it while the daemon is down, and lose it when their task is removed.
 * `driver.ts` is the real driver, `fake.ts` one in memory; both pass the suite in `contract.ts`.
 */

import type { TunnelReport } from '../../model/networks/data-path.ts';
import type { NetworkState, ProxyRecords } from '../../model/networks/network.ts';
import type { NetworkAddresses, NetworkProblem } from '../../model/objects.ts';
import type { RouteLog, RouteLogQuery } from '../../model/routes/log.ts';
import type { RouteAnswers } from '../../model/routes/proxy.ts';
import type { PortConfig } from '../../model/spec.ts';
import type { Listener } from '../../model/task.ts';
import type { HostPort } from '../../model/values/ports.ts';

export interface SandboxRequest {
  readonly taskId: string;
  readonly hostname: string;
  /**
   * `host`: the host's own namespace. `none`: only a loopback. `own`: a gateway link and the
   * attachments.
   */
  readonly mode: 'own' | 'host' | 'none';
  /** The task's networks, in order. They become eth0, eth1, …, and the gateway link comes last. */
  readonly attachments: readonly NetworkAddresses[];
  /**
   * The host-mode ports that `publish` takes. A port with the number 0 gets a free number, and
   * keeps it as long as the sandbox exists.
   */
  readonly hostPorts: readonly HostPort[];
  readonly dns: {
    readonly nameservers: readonly string[];
    readonly search: readonly string[];
    readonly options: readonly string[];
  };
  /** `IP host [alias…]` lines for /etc/hosts. */
  readonly extraHosts: readonly string[];
}

export interface Sandbox {
  readonly taskId: string;
  /** Path for the OCI spec's network namespace; empty: the host's. */
  readonly netnsPath: string;
  /**
   * The container's address on the node's gateway subnet. Absent for the modes `host` and `none`.
   */
  readonly gateway?: string;
  /** The runtime must set these in the namespace before the container starts, or DNS fails. */
  readonly sysctls?: Readonly<Record<string, string>>;
  /** Host files to bind over /etc/hosts, /etc/resolv.conf, /etc/hostname. */
  readonly hostsPath: string;
  readonly resolvConfPath: string;
  readonly hostnamePath: string;
}

/**
 * What a node's HAProxy knows of tasks and requests. The answers are empty while no HAProxy runs.
 */
export interface RouteProxy {
  /** Counts, for each `routeAddress`, the tasks that accept the proxy's connections. */
  accepting(): Promise<Readonly<Record<string, number>>>;
  log(query: RouteLogQuery): Promise<RouteLog>;
  /**
   * Lists the tasks that have left their routes, and still have requests other than WebSockets and
   * event streams.
   */
  busyTasks(): readonly string[];
  onBusyTasks(handle: () => void): void;
  /**
   * Makes the health checks of load balancers fail, and gives the balancers some seconds to move
   * their traffic away. Never rejects.
   */
  announceShutdown(): Promise<void>;
}

export type PortState = 'open' | 'closed' | 'unknown';

/** What passes the tunnel, in both directions. */
export type Reach = 'nothing' | 'handshake' | 'traffic';

/** The node's end of the encrypted data path. */
export interface NodeTunnel {
  /**
   * Returns the tunnel's state as of the last sync, or undefined if the node has no tunnel. The
   * handlers of `onProblems` are also called when the report changes.
   */
  report(): TunnelReport | undefined;
  /** Tries to reach the other nodes through the tunnel, and returns the best result. */
  reach(): Promise<Reach>;
}

/** The part of a driver through which the agent applies the managers' network state. */
export interface NetworkStateDriver {
  /**
   * Applies the state to the kernel and DNS, and resolves with any problems. A newer state
   * supersedes a queued one; both calls then resolve when the newer one is applied. The last state
   * is persisted, so networks come back after a reboot without managers.
   */
  apply(state: NetworkState): Promise<readonly NetworkProblem[]>;
  /**
   * Returns the last state that every part applied, or undefined if there was none since the start.
   * That state lags behind `apply` while a failed sync is retried. Without this method, every
   * `apply` counts as applied.
   */
  inPlace?(): NetworkState | undefined;
  /** Checks a port by connecting to the gateway address of a task of this node. Never rejects. */
  readonly checkPort?: (address: string, port: number) => Promise<PortState>;
  /** Lists where the task with this process listens. Never rejects. */
  readonly readListeners?: (pid: number) => Promise<readonly Listener[]>;
  /** Returns what this node's proxy has answered. */
  routeAnswers?(): Promise<RouteAnswers>;
  readonly routeProxy?: RouteProxy | undefined;
  /** Absent: the driver never answers an order for the data path. */
  readonly tunnel?: NodeTunnel | undefined;
  /**
   * Serves the sites of `records` until the first `apply`, unless a proxy still runs.
   * Errors: `invalid`.
   */
  assumeSites?(records: ProxyRecords): void;
  /** Ends the proxy and forgets its keys, because no manager will send another state. */
  dropSites?(): void;
  /** Calls `handle` when problems come or go by themselves, and when `inPlace` catches up. */
  onProblems(handle: (problems: readonly NetworkProblem[]) => void): void;
  /**
   * Removes everything of this driver from the kernel, because the node has left its cluster. The
   * driver can be used again.
   */
  destroy(): Promise<void>;
}

export interface NetworkDriver extends NetworkStateDriver {
  inPlace(): NetworkState | undefined;
  /** Reconciles the host with the persisted sandboxes and state. Idempotent. */
  start(): Promise<void>;
  /**
   * Creates the task's sandbox, once the task's networks are known on this node. Idempotent per
   * task.
   * Errors: `invalid` for a malformed address, name or port; `cancelled` on `signal`; `exhausted`
   * when the node has no gateway address left.
   */
  attach(request: SandboxRequest, signal: AbortSignal): Promise<Sandbox>;
  /**
   * Takes the host ports of an attached task, just before it starts: until then the task that it
   * replaces may have them. Idempotent. Errors: `failed_precondition` when a port is taken. The
   * message names the port.
   */
  publish(taskId: string): Promise<readonly PortConfig[]>;
  /** Removes the task's sandbox. Idempotent, and an unknown task is no error. */
  detach(taskId: string): Promise<void>;
  /** Lists the ids of the tasks that have a sandbox on this node. */
  list(): Promise<readonly string[]>;
  /** Stops watching and serving in this process; containers keep their networks and their names. */
  close(): Promise<void>;
}
