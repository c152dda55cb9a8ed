/** The driver options of networks that are supported. */
import type { Labels } from '../spec.ts';

export const mtuOption = 'com.docker.network.driver.mtu';
export const mtuMin = 68;
export const mtuMax = 65_535;

/** The MTU that the user chose. Undefined: none, or no valid one. */
export function chosenMtu(options: Labels): number | undefined {
  const mtu = Number(options[mtuOption]);
  return Number.isInteger(mtu) && mtu >= mtuMin && mtu <= mtuMax ? mtu : undefined;
}

/** The VXLAN id that the user chose. */
export const vxlanIdOption = 'com.docker.network.driver.overlay.vxlanid_list';
export const vxlanIdMax = 2 ** 24 - 1;
/**
 * With the value `true`, the network's subnets may overlap those of other networks. That works
 * because networks are isolated from each other. A service cannot be on two networks that overlap.
 */
export const sharedSubnetOption = 'tscluster.shared-subnet';
/** Encrypts the network's traffic between nodes. As in Docker, the option needs no value. */
export const encryptedOption = 'encrypted';

export function isEncrypted(options: Labels = {}): boolean {
  return (options[encryptedOption] ?? 'false') !== 'false';
}

/** Nodes that can encrypt networks report this plugin. */
export const encryptionPlugin = { type: 'Network', name: 'overlay-encrypted' } as const;

/** Interface of the hosts that macvlan and ipvlan networks are on. */
export const parentOption = 'parent';
/** True for a text that is safe as an argument of `ip`. */
export function isInterfaceName(text: string): boolean {
  return /^[A-Za-z0-9_.@][A-Za-z0-9_.@-]{0,14}$/.test(text);
}

export const macvlanModeOption = 'macvlan_mode';
export const macvlanModes = ['bridge', 'private', 'vepa', 'passthru'] as const;
export const ipvlanModeOption = 'ipvlan_mode';
export const ipvlanModes = ['l2', 'l3', 'l3s'] as const;
