import { defined } from '../../../lib/defined.ts';
import { hostIpOf, type IngressPort } from '../../../model/values/ports.ts';

/** A published port of this host. Every `HostPort` is one. */
export interface PortBinding {
  readonly protocol: string;
  readonly port: number;
  /** Absent: all addresses of the host. */
  readonly hostIp?: string;
}

export function bindingOf({ protocol, published: port, hostIp }: IngressPort): PortBinding {
  return { protocol, port, ...defined({ hostIp: hostIpOf(hostIp) }) };
}

/** Formats a binding as `0.0.0.0:8080/tcp`. */
export function bindingKey({ protocol, port, hostIp }: PortBinding): string {
  return `${hostIp ?? '0.0.0.0'}:${port}/${protocol}`;
}

export function taskOwner(taskId: string): string {
  return `task ${taskId}`;
}

export function serviceOwner(serviceId: string): string {
  return `service ${serviceId}`;
}

/**
 * Returns the key of one owner's claim on a port. Two owners may claim the same port, but only one
 * of them gets it.
 */
export function claimKey(owner: string, binding: PortBinding): string {
  return `${owner} ${bindingKey(binding)}`;
}
