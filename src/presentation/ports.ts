/** Published ports as Docker writes them. Pure. */
import type { PortConfig } from '../model/spec.ts';

export function portText(port: PortConfig): string {
  return `${hostText(port.HostIP)}:${port.PublishedPort ?? 0}->${port.TargetPort}/${port.Protocol ?? 'tcp'}`;
}

/** Formats the host address of a port. `*` means all addresses. */
export function hostText(address = ''): string {
  if (address === '') return '*';
  return address.includes(':') ? `[${address}]` : address;
}
