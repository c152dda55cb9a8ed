/** How the networks of a stack differ from its file. A network cannot change. Pure. */

import { listed } from '../../lib/listed.ts';
import { printable } from '../../lib/text.ts';
import type { ApiInfo, ApiNetwork } from '../../model/messages/api-types.ts';
import { stackLabel } from '../../model/services/labels.ts';
import { encryptedOption, isEncrypted, vxlanIdOption } from '../../model/values/network-options.ts';
import type { NetworkPlan } from '../convert.ts';
import type { StackFile } from '../file/document.ts';
import { PathError } from '../file/location.ts';
import { dnsName } from '../names.ts';
import { refusals } from '../refusals.ts';
import type { Notice } from './notices.ts';

/** Finds the network that an earlier deploy has made for `plan`. */
export function findNetwork(plan: NetworkPlan, networks: readonly ApiNetwork[]): ApiNetwork | undefined {
  return networks.find(({ Name, Labels }) => Name === plan.Name && Labels?.[stackLabel] === plan.Labels[stackLabel]);
}

/** Lists the keys of the file whose values the network does not have. */
export function listDrift(plan: NetworkPlan, existing: ApiNetwork): readonly string[] {
  const { [encryptedOption]: _, ...Options } = plan.Options;
  const { Driver, Labels, Internal, Attachable, EnableIPv6 = null, IPAM } = plan;
  const parts = {
    driver: { Driver },
    driver_opts: { Options },
    labels: { Labels },
    internal: { Internal },
    attachable: { Attachable },
    enable_ipv6: { EnableIPv6 },
    ipam: { IPAM },
  };
  const keys = Object.entries(parts).flatMap(([key, part]) => (isWithin(part, existing) ? [] : key));
  return isEncrypted(plan.Options) === isEncrypted(existing.Options ?? {}) ? keys : [...keys, encryptedOption];
}

/** Whether `whole` has everything that `part` states. The cluster adds subnets and options. */
function isWithin(part: unknown, whole: unknown): boolean {
  if (part === null || part === '') return true;
  if (typeof part !== 'object') return part === (whole ?? false);
  if (Array.isArray(part)) return part.every((item) => [whole].flat().some((other) => isWithin(item, other)));
  return Object.entries(part).every(([key, value]) => isWithin(value, Reflect.get(Object(whole), key)));
}

interface Wanted {
  readonly stack: string;
  readonly file: StackFile;
  readonly planned: readonly NetworkPlan[];
}

/**
 * Finds an obstacle for each network that lacks the `internal` or the encryption of its file,
 * because its services rely on that protection. Other differences get a warning.
 */
export function compareNetworks(
  { stack, file, planned }: Wanted,
  networks: readonly ApiNetwork[],
  { Swarm }: ApiInfo,
): { readonly obstacles: readonly PathError[]; readonly notices: readonly Notice[] } {
  const obstacles: PathError[] = [];
  const notices: Notice[] = [];
  // An encrypted data path encrypts every network, whatever its options.
  const isPlain = Swarm.Cluster?.TsCluster?.DataPath !== 'encrypted';
  for (const plan of planned) {
    const existing = findNetwork(plan, networks);
    const drift = existing === undefined ? [] : listDrift(plan, existing);
    if (drift.length === 0) continue;
    const needs = { internal: plan.Internal, [encryptedOption]: isPlain && isEncrypted(plan.Options) };
    const lacking = Object.entries(needs).flatMap(([key, isNeeded]) => (isNeeded && drift.includes(key) ? key : []));
    const advice = adviseNewNetwork(plan, networks);
    if (lacking.length > 0) {
      const key = Object.keys(file.networks).find((one) => dnsName(stack, one, file.networks[one]) === plan.Name);
      obstacles.push(
        new PathError(['networks', key ?? plan.Name], `: ${refusals.openNetwork(plan.Name, lacking, advice)}`),
      );
    } else {
      const text = `network ${plan.Name} differs from the file in ${listed(drift)}, and stays as it is, because a network cannot change. To get a new one, ${advice}`;
      notices.push({ kind: 'network-drift', text: printable(text) });
    }
  }
  return { obstacles, notices };
}

/** Says how to get a new network. The old one stays, and keeps its subnet and its VXLAN id. */
function adviseNewNetwork({ Name, IPAM, Options }: NetworkPlan, networks: readonly ApiNetwork[]): string {
  let number = 2;
  while (networks.some((one) => one.Name === `${Name}-${number}`)) number++;
  const fixed = [...(IPAM?.Config?.length ? ['subnet'] : []), ...(vxlanIdOption in Options ? ['VXLAN id'] : [])];
  return `give it "name: ${Name}-${number}"${fixed.length === 0 ? '' : `, and another ${listed(fixed)} than the old one has`}`;
}
