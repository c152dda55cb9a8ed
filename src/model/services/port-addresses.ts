/** Finds the address that a published port has had, for a spec that names none. Pure. */

import type { PortConfig, ServiceSpec } from '../spec.ts';
import { hostIpOf, portKey, publishMode } from '../values/ports.ts';
import { ownLabels } from './labels.ts';

/** The address on which a stack's port is closed to other machines. */
export const loopback = '127.0.0.1';

/** Returns the number by which messages and the label `tscluster.open-ports` name a port. */
export function getPortNumber({ PublishedPort, TargetPort }: PortConfig): number {
  return PublishedPort || TargetPort;
}

/** Says how a client that sends no addresses opens these ports of the service. */
export function adviseOpening({ Labels }: ServiceSpec, ports: readonly PortConfig[]): string {
  const { name, read } = ownLabels.openPorts;
  const numbers = new Set([...read(Labels), ...ports.map(getPortNumber)]);
  return `give the service the label ${name}=${[...numbers].join()} (in a stack's file, under deploy.labels)`;
}

/** Whether both have the same published port. Without one, the target counts. */
export function isSameEntrance(one: PortConfig, other: PortConfig): boolean {
  return (
    hasSameNumber(one, other, 'PublishedPort') && (Boolean(one.PublishedPort) || one.TargetPort === other.TargetPort)
  );
}

export interface PortOrigins {
  /** One for each address. */
  readonly origins: readonly PortConfig[];
  /** They have the port's numbers and mode. */
  readonly isSame: boolean;
}

/** Finds the ports of `before` that `port`, which is one of `all`, stands for or replaces. */
export function findOrigins(port: PortConfig, all: readonly PortConfig[], before: readonly PortConfig[]): PortOrigins {
  const same = findSamePorts(port, all, before);
  if (same.length > 0) return { origins: same, isSame: true };
  const gone = before
    .filter((old) => hasSameNumber(old, port, 'PublishedPort') || hasSameNumber(old, port, 'TargetPort'))
    .filter((old) => !all.some((other) => isSamePort(old, other)));
  return { origins: findChangedPorts(port, gone), isSame: false };
}

function hasSameNumber(one: PortConfig, other: PortConfig, field: 'PublishedPort' | 'TargetPort'): boolean {
  return portKey(one, one[field] ?? 0) === portKey(other, other[field] ?? 0);
}

/** Whether the ports are equal for a client that knows no addresses. */
function isSamePort(one: PortConfig, other: PortConfig): boolean {
  const haveSameNumbers = hasSameNumber(one, other, 'PublishedPort') && hasSameNumber(one, other, 'TargetPort');
  return haveSameNumbers && publishMode(one) === publishMode(other);
}

/**
 * Finds the ports of `before` that `port` stands for. A port on two addresses comes back twice from
 * `service scale`, but only once from `--publish-add`. So the last copy gets all that are left.
 */
function findSamePorts(port: PortConfig, all: readonly PortConfig[], before: readonly PortConfig[]): PortConfig[] {
  const copies = all.filter((other) => isSamePort(other, port));
  const index = copies.indexOf(port);
  return before.filter((old) => isSamePort(old, port)).slice(index, port === copies.at(-1) ? undefined : index + 1);
}

/**
 * Finds the ports that `port` replaces, one for each address: those with its published port, or
 * else those with its target. An address goes first, so that a swap of two numbers opens nothing.
 */
function findChangedPorts(port: PortConfig, gone: readonly PortConfig[]): PortConfig[] {
  const byNumber = gone.filter((old) => Boolean(port.PublishedPort) && hasSameNumber(old, port, 'PublishedPort'));
  const byTarget = gone.filter((old) => hasSameNumber(old, port, 'TargetPort'));
  const bound = [byNumber, byTarget]
    .map((ports) => ports.filter(({ HostIP }) => hostIpOf(HostIP) !== undefined))
    .find(({ length }) => length > 0);
  if (bound === undefined) return [...byNumber, ...byTarget].slice(0, 1);
  return [...new Map(bound.map((old) => [old.HostIP, old])).values()];
}
