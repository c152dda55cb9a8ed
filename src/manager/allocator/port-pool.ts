/**
 * The published ports of all services. An ingress port belongs to one service. Several services can
 * have the same host-mode port.
 */
import { sameSpec } from '../../model/equal.ts';
import { dynamicPorts } from '../../model/networks/network.ts';
import type { PortConfig } from '../../model/spec.ts';
import { collide, portKey } from '../../model/values/ports.ts';

export interface Claim {
  readonly serviceId: string;
  readonly port: PortConfig;
}

export class PortPool {
  /**
   * The claims by port (such as `tcp/8080`) and then by owner. An owner has several claims on a
   * port that it publishes on several addresses.
   */
  readonly #claims = new Map<string, Map<string, readonly Claim[]>>();
  readonly #keys = new Map<string, readonly string[]>();
  readonly #next = new Map<string, number>();
  readonly #onFree: () => void;

  constructor(onFree: () => void) {
    this.#onFree = onFree;
  }

  /** Reserves the ports for `owner`, in place of the owner's old reservation. */
  reserve(owner: string, serviceId: string, ports: readonly PortConfig[]): void {
    const wanted = new Map<string, Claim[]>();
    for (const port of ports) {
      if (!port.PublishedPort) continue;
      const key = portKey(port, port.PublishedPort);
      wanted.set(key, [...(wanted.get(key) ?? []), { serviceId, port }]);
    }
    const old = this.#keys.get(owner) ?? [];
    let isFreed = old.length > 0;
    if (isFreed) isFreed = old.some((key) => !sameSpec(this.#claims.get(key)?.get(owner), wanted.get(key)));
    for (const [key, claims] of wanted) {
      this.#claims.getOrInsertComputed(key, () => new Map()).set(owner, claims);
    }
    if (wanted.size === 0) this.#keys.delete(owner);
    else this.#keys.set(owner, [...wanted.keys()]);
    this.#drop(
      owner,
      old.filter((key) => !wanted.has(key)),
    );
    if (isFreed) this.#onFree();
  }

  release(owner: string): void {
    const old = this.#keys.get(owner) ?? [];
    this.#keys.delete(owner);
    this.#drop(owner, old);
    if (old.length > 0) this.#onFree();
  }

  /** Finds a claim of another service that conflicts with this port. */
  conflict(serviceId: string, port: PortConfig, published: number): Claim | undefined {
    for (const claims of this.#claims.get(portKey(port, published))?.values() ?? []) {
      const found = claims.find((claim) => claim.serviceId !== serviceId && collide(claim.port, port));
      if (found !== undefined) return found;
    }
    return undefined;
  }

  /**
   * Chooses a free port from the range for automatic ports. `also` has the ports that the same
   * service gets in this decision.
   */
  choose(port: PortConfig, also: ReadonlySet<string>): number | undefined {
    const { first, last } = dynamicPorts;
    const protocol = port.Protocol || 'tcp';
    const start = this.#next.get(protocol) ?? first;
    const count = last - first + 1;
    for (let step = 0; step < count; step++) {
      const published = first + ((start - first + step) % count);
      const key = portKey(port, published);
      if (also.has(key) || this.#claims.has(key)) continue;
      this.#next.set(protocol, published + 1);
      return published;
    }
    return undefined;
  }

  #drop(owner: string, keys: readonly string[]): void {
    for (const key of keys) {
      const owners = this.#claims.get(key);
      owners?.delete(owner);
      if (owners?.size === 0) this.#claims.delete(key);
    }
  }
}
