/**
 * The parts of the driver. Each makes its share of the node's networks agree with the records. The
 * driver calls them for one change at a time.
 *
 * - `host/`: the host's namespace, with gateway links, egress, published ports and guards.
 * - `overlay/`: a namespace for each overlay network, and macvlan and ipvlan links.
 * - `dns/`: the names that containers ask 127.0.0.11 for, answered by a process of its own.
 * - `proxy/`: HAProxy, which serves the routes.
 * - `dns/challenges/`: port 53, on which a proxy node answers the CA for wildcards.
 * - `tunnel/`: WireGuard under the VXLAN of the first two.
 * - `namespaces.ts`: the network namespaces of tasks.
 */
import type { NetworkState } from '../../model/networks/network.ts';
import type { NetworkAddresses, NetworkProblem } from '../../model/objects.ts';
import type { HostPort } from '../../model/values/ports.ts';
import type { NodeTunnel } from './network-driver.ts';

/** A task's sandbox. The record is on disk before the kernel is touched. */
export interface SandboxRecord {
  readonly taskId: string;
  readonly mode: 'own' | 'none';
  /** Name of its network namespace, under /run/netns. */
  readonly netns: string;
  /** The container's address on the node's gateway subnet, without prefix. Only with mode `own`. */
  readonly gateway?: string;
  /**
   * The name of the gateway link in the container. Records up to 0.6.0 lack it, which means `gw0`.
   */
  readonly gatewayDevice?: string;
  readonly attachments: readonly NetworkAddresses[];
  /** The published ports. Empty until `publish`. */
  readonly hostPorts: readonly HostPort[];
  /** The requested ports. Absent: the same as `hostPorts`. */
  readonly wantedPorts?: readonly HostPort[];
  /** Upstream resolvers. Empty: the host's. */
  readonly nameservers: readonly string[];
}

/** What the node should have. */
export interface Desired {
  readonly sandboxes: ReadonlyMap<string, SandboxRecord>;
  readonly state: NetworkState;
  /** No manager has answered since the start, so the state may be old, and lack the sites. */
  readonly isFromDisk?: boolean;
}

export interface SyncOptions {
  /** Whether to reread the kernel's state instead of trusting the cached one. */
  readonly full: boolean;
}

/** Errors by task id. */
export type Failures = ReadonlyMap<string, unknown>;

export interface DriverPart {
  /**
   * Sets up this part for the sandboxes. `desired` includes them and all their networks.
   * Idempotent, even after a crash. Never throws: each returned error fails one task's attach.
   */
  wire(sandboxes: readonly SandboxRecord[], desired: Desired): Promise<Failures>;
  /** Tears down this part of a sandbox. Idempotent. */
  unwire(sandbox: SandboxRecord, desired: Desired): Promise<void>;
  /**
   * Reconciles this part with `desired`, and returns any problems. Idempotent. Calls never overlap.
   */
  sync(desired: Desired, how?: SyncOptions): Promise<readonly NetworkProblem[]>;
  /**
   * The data path still reflects an older state, so the new one must not be acknowledged. A `sync`
   * that throws implies the same. Default: false.
   */
  readonly isBehind?: boolean;
  /** Whether the last `sync` had a failure that is worth retrying. Default: false. */
  readonly needsRetry?: boolean;
  /** Stops what runs in this process. Containers keep their networks and names. */
  close(): Promise<void>;
  /** Removes all of this part. */
  destroy(): Promise<void>;
}

/**
 * The part for the tunnel, which has nothing to do for single sandboxes. A sync calls `open` before
 * the host and overlay parts, and `tidy` after them.
 */
export interface TunnelPart extends NodeTunnel, Pick<DriverPart, 'close' | 'destroy'> {
  /**
   * Adds what the current step of the data path needs, guards first. A device that does not work is
   * returned as a problem. If `open` throws, packets might leave in clear.
   */
  open(desired: Desired, full: boolean): Promise<readonly NetworkProblem[]>;
  /** Removes what only the previous step of the data path needed. */
  tidy(desired: Desired): Promise<void>;
}

export function without(gone: readonly { readonly taskId: string }[], desired: Desired): Desired {
  const sandboxes = new Map(desired.sandboxes);
  for (const { taskId } of gone) sandboxes.delete(taskId);
  return { ...desired, sandboxes };
}

/** Calls `work` for all items at once, and returns the errors by task id. */
export async function failuresOf<T extends { readonly taskId: string }>(
  all: readonly T[],
  work: (one: T) => Promise<unknown>,
): Promise<Failures> {
  const results = await Promise.allSettled(all.map(async (one) => work(one)));
  return new Map(
    results.flatMap((result, at) => (result.status === 'rejected' ? [[all[at]?.taskId ?? '', result.reason]] : [])),
  );
}

export function allFailed(all: readonly { readonly taskId: string }[], error: unknown): Failures {
  return new Map(all.map(({ taskId }) => [taskId, error]));
}
