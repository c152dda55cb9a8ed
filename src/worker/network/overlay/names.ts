/**
 * What overlay networks are called in the kernel. Names are functions of ids, so a killed daemon
 * finds everything again.
 */
import { hash8 } from '../kernel/names.ts';

export const bridge = 'br0';

/**
 * Returns the name of a network's namespace. The name cannot collide with that of a task's
 * namespace, which has no `-` after the prefix.
 */
export function networkNetns(prefix: string, networkId: string): string {
  return `${networkNetnsBegin(prefix)}${networkId.slice(0, 12)}`;
}

export function networkNetnsBegin(prefix: string): string {
  return `${prefix}-net-`;
}

const vxlanPrefix = 'vx';

export function vxlanName(vni: number): string {
  return `${vxlanPrefix}${vni}`;
}

export function isVxlanName(name: string): boolean {
  return name.startsWith(vxlanPrefix);
}

/**
 * Returns the name of the bridge's end of a container's link. The name never begins with `vx`,
 * since x is no hex digit.
 */
export function portName(taskId: string, networkId: string): string {
  return `v${hash8(`${taskId} ${networkId}`)}`;
}

export function isOurLink(name: string): boolean {
  return name === 'lo' || name === bridge || isVxlanName(name) || /^v[0-9a-f]{8}$/.test(name);
}
