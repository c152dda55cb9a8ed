/** Reserves this node's published ports, and reports those that are already in use. */
import type { Clock } from '../../../lib/clock.ts';
import { defined } from '../../../lib/defined.ts';
import { ClusterError } from '../../../lib/errors.ts';
import type { NetworkProblem } from '../../../model/objects.ts';
import type { Kernel } from '../kernel/kernel.ts';
import type { Desired, SandboxRecord } from '../parts.ts';
import { bindingKey, bindingOf, claimKey, type PortBinding, serviceOwner, taskOwner } from './port-binding.ts';
import { notHere, Reservations, type Wanted } from './reservations.ts';

export interface Listener {
  /** Whether the socket listens on every address of the host. */
  readonly isWildcard: boolean;
  /** For example `nginx (process 17)`. Absent: unknown. */
  readonly program?: string;
}

interface Claim extends Wanted {
  readonly serviceId?: string;
  /** The owner's display name: `service web`, `task abc`. */
  readonly label: string;
}

export class PortClaims {
  readonly #kernel: Kernel;
  readonly #reservations: Reservations;
  #wanted: readonly Claim[] = [];
  #refused: ReadonlySet<string> = new Set();

  constructor(kernel: Kernel, clock: Clock) {
    this.#kernel = kernel;
    this.#reservations = new Reservations(clock, (wanted, error) => this.#describe(wanted, error));
  }

  /** The claims (`claimKey`) whose port could not be reserved. */
  get refused(): ReadonlySet<string> {
    return this.#refused;
  }

  /**
   * Takes all ports of a task or none. `desired` includes the task. Errors: `failed_precondition`,
   * which names the port.
   */
  async takeForTask({ taskId, hostPorts }: SandboxRecord, desired: Desired): Promise<void> {
    // The state may be newer than the last sync, and the port's last owner may be gone.
    if (hostPorts.length > 0) await this.#reservations.handOver(claimsOf(desired));
    for (const port of hostPorts) {
      const wanted = { ...port, owner: taskOwner(taskId), mustBeHere: true };
      const reason = cannot(wanted) ?? (await this.#reservations.take(wanted));
      if (reason === undefined) continue;
      await this.releaseOfTask(taskId);
      const what = reason === notHere(port.hostIp) ? 'cannot assign requested address' : 'port is already allocated';
      throw new ClusterError('failed_precondition', `Bind for ${bindingKey(port)} failed: ${what} (${reason})`);
    }
  }

  releaseOfTask(taskId: string): Promise<void> {
    return this.#reservations.release(taskOwner(taskId));
  }

  /** Reserves all desired ports. Returns a problem for each one that failed. */
  async takeAll(desired: Desired): Promise<readonly NetworkProblem[]> {
    const claims = claimsOf(desired);
    const refused = new Set<string>();
    const problems: NetworkProblem[] = [];
    await this.#reservations.handOver(claims);
    for (const claim of claims) {
      const reason = cannot(claim) ?? (await this.#reservations.takeAgain(claim));
      if (reason === undefined) continue;
      refused.add(claimKey(claim.owner, claim));
      problems.push(problemOf(claim, reason));
    }
    this.#wanted = claims;
    this.#refused = refused;
    return problems;
  }

  /**
   * Releases the ports that the last `takeAll` did not claim. Call it only after the nftables rules
   * no longer refer to those ports.
   */
  releaseUnwanted(): Promise<void> {
    return this.#reservations.keep(this.#wanted);
  }

  releaseAll(): Promise<void> {
    return this.#reservations.keep([]);
  }

  /**
   * Returns how long it is until a refused port should be tried again, or undefined if no port was
   * refused.
   */
  retryInMs(): number | undefined {
    return this.#reservations.retryInMs();
  }

  async #describe({ port, protocol }: Wanted, error: string): Promise<string> {
    const listeners = await listenersOf(this.#kernel, [protocol === 'udp' ? '-u' : '-t'], port);
    return listeners.find(({ program }) => program !== undefined)?.program ?? error;
  }
}

function claimsOf({ sandboxes, state }: Desired): readonly Claim[] {
  const claims: Claim[] = [];
  for (const { taskId, hostPorts, mode } of sandboxes.values()) {
    if (mode !== 'own') continue;
    const serviceId = state.tasks.get(taskId)?.serviceId;
    const owner = {
      owner: taskOwner(taskId),
      label: `task ${taskId}`,
      ...defined({ serviceId }),
    };
    for (const port of hostPorts) claims.push({ ...port, ...owner });
  }
  for (const { id, name, ports } of state.services.values()) {
    const owner = { owner: serviceOwner(id), label: `service ${name}`, serviceId: id };
    for (const port of ports) claims.push({ ...bindingOf(port), ...owner });
  }
  return claims;
}

/** Returns why the port can never be published, or undefined if it can be. */
function cannot({ protocol, hostIp }: PortBinding): string | undefined {
  if (protocol !== 'tcp' && protocol !== 'udp') return `protocol ${protocol} is not supported yet`;
  return hostIp?.includes(':') === true ? 'publishing on IPv6 addresses of hosts is not supported yet' : undefined;
}

function problemOf(claim: Claim, reason: string): NetworkProblem {
  const { port, protocol, hostIp, label, serviceId } = claim;
  const where = `${hostIp === undefined ? '' : `${hostIp}:`}${port}/${protocol}`;
  const message = `published port ${where} of ${label} does not answer on this node: ${reason} has it; stop that, or publish another port`;
  const fixed = cannot(claim);
  return {
    ...defined({ serviceId }),
    message: fixed === undefined ? message : `published port ${where} of ${label}: ${fixed}`,
  };
}

/** Lists the sockets that listen on a port. The list is empty if `ss` fails or is missing. */
export async function listenersOf(kernel: Kernel, kind: readonly string[], port: number): Promise<readonly Listener[]> {
  const output = await kernel.read('ss', ['-H', '-l', '-n', '-p', ...kind, `sport = :${port}`]).catch(() => '');
  return output.split('\n').flatMap((line) => parseListener(line, port) ?? []);
}

/** Parses a line of `ss -Hlnp`. */
export function parseListener(line: string, port: number): Listener | undefined {
  const local = line.split(/\s+/).find((word) => word.endsWith(`:${port}`));
  if (local === undefined) return undefined;
  const user = /users:\(\("([^"]+)",pid=(\d+)/.exec(line);
  const address = local.slice(0, -`:${port}`.length).replace(/%.*/, '');
  return {
    isWildcard: ['0.0.0.0', '*', '[::]'].includes(address),
    ...(user === null ? {} : { program: `${user[1]} (process ${user[2]})` }),
  };
}
