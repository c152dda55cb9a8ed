/**
 * The node's part of networks in the host's own namespace: gateway links of containers, egress,
 * published ports of both kinds, the link between nodes, guards. It compares a plan with the
 * kernel's state, and changes what differs. It touches nothing that does not carry its names.
 * design/network.md
 */
import type { Clock } from '../../../lib/clock.ts';
import type { Log } from '../../../lib/log.ts';
import { createKernel, type Kernel } from '../kernel/kernel.ts';
import type { DriverPart } from '../parts.ts';
import { HostPart } from './host-part.ts';

export interface HostPartOptions {
  readonly clock: Clock;
  readonly log: Log;
  /** Requests another sync, by default a full one. Never called after `close`. */
  readonly again?: (full?: boolean) => void;
  /** The host may route between its own networks, even if it was found with forwarding off. */
  readonly isRouter?: boolean | undefined;
  /** For tests. Default: the real kernel, in this process's namespace. */
  readonly kernel?: Kernel;
}

export function createHostPart(options: HostPartOptions): DriverPart {
  return new HostPart(options.kernel ?? createKernel(), options);
}
