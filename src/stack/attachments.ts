/** The networks of a service, with its aliases. */

import { defined } from '../lib/defined.ts';
import { isPseudoNetwork } from '../model/networks/network.ts';
import type { NetworkAttachmentConfig } from '../model/spec.ts';
import { isAlias } from '../model/values/names.ts';
import type { NetworkUse, PortEntry, ServiceEntry, StackFile } from './file/document.ts';
import type { Finding, Path } from './file/location.ts';
import { PathError } from './file/location.ts';
import { type ConvertInput, dnsName } from './names.ts';
import { refusals } from './refusals.ts';

type Uses = Readonly<Record<string, NetworkUse | null>>;

/**
 * Returns the service's networks, by their key in the file. The result is empty for `host` and
 * `none`.
 */
export function networkUses(entry: ServiceEntry, file: StackFile): Uses {
  if (hostNetwork(entry, file) !== undefined) return {};
  const { networks = {} } = entry;
  return Object.keys(networks).length > 0 ? networks : { default: null };
}

/**
 * Returns `host` or `none` if the service is on that network: as its only network, declared as
 * external, or as the `network_mode` of a service without networks.
 */
export function hostNetwork(
  { network_mode: mode = '', networks = {} }: ServiceEntry,
  file: StackFile,
): string | undefined {
  const [only = mode, ...others] = Object.keys(networks).map((key) => {
    const { external, name = '' } = file.networks[key] ?? {};
    return external === true ? name : '';
  });
  return ['host', 'none'].includes(only) && others.length === 0 ? only : undefined;
}

/**
 * Lists the ports that the service publishes. The cluster forwards no ports to the host's own
 * network. There, a port in host mode only keeps other tasks with this port off the node.
 */
export function publishedPorts(entry: ServiceEntry, file: StackFile): readonly PortEntry[] {
  const host = hostNetwork(entry, file);
  return (entry.ports ?? []).filter(({ mode }) => host === undefined || (host === 'host' && mode === 'host'));
}

export function sharesNamespace({ network_mode: mode = '' }: ServiceEntry): boolean {
  return /^(service|container):/.test(mode);
}

export function attachments(
  key: string,
  entry: ServiceEntry,
  { stack, file }: ConvertInput,
): NetworkAttachmentConfig[] {
  // Ignoring a shared namespace would be dangerous: the container may rely on the other container's
  // VPN.
  if (sharesNamespace(entry))
    throw new PathError(['network_mode'], `: ${refusals.sharedNamespace(entry.network_mode ?? '')}`);
  const own = hostNetwork(entry, file);
  if (own !== undefined) return [{ Target: own }];
  return Object.entries(networkUses(entry, file))
    .map(([name, use]) => {
      const target = dnsName(stack, name, file.networks[name]);
      const written = use?.aliases ?? [];
      const aliases = isPseudoNetwork(target)
        ? written
        : [...written, key, ...(otherNames(file).given.get(`${name} ${key}`) ?? [])];
      return {
        Target: target,
        ...(aliases.length === 0 ? {} : { Aliases: aliases }),
        ...defined({ DriverOpts: use?.driver_opts }),
      };
    })
    .sort((a, b) => (a.Target < b.Target ? -1 : 1));
}

interface OtherNames {
  /** The additional aliases, by `NETWORK SERVICE`. */
  readonly given: ReadonlyMap<string, readonly string[]>;
  readonly findings: readonly Finding[];
}

/** Caches the results of `otherNames`, which is called for every service of a file. */
const searched = new WeakMap<StackFile, OtherNames>();

/**
 * Finds the aliases that `container_name` and `links` give. A name that would stand for two
 * services becomes a finding instead.
 */
export function otherNames(file: StackFile): OtherNames {
  const known = searched.get(file);
  if (known !== undefined) return known;
  const names = [...namesIn(file)];
  const owners = new Map<string, Set<string>>();
  const idOf = ({ network, name }: Name) => `${network} ${name.toLowerCase()}`;
  for (const one of names) owners.getOrInsertComputed(idOf(one), () => new Set()).add(one.service);
  const taken = new Set(names.filter(({ path }) => path === undefined).map(idOf));
  const given = new Map<string, string[]>();
  const findings: Finding[] = [];
  for (const one of names) {
    const { network, service, name, path } = one;
    if (path === undefined) continue;
    if (owners.get(idOf(one))?.size !== 1 || !isAlias(name)) {
      const why = isAlias(name) ? 'also stands for another service' : 'is no DNS name';
      findings.push({
        kind: 'other-name',
        path,
        text: `"${name}" ${why}, so it does not lead to ${service}: use the name ${service}`,
      });
    } else if (!taken.has(idOf(one))) {
      taken.add(idOf(one));
      given.set(`${network} ${service}`, [...(given.get(`${network} ${service}`) ?? []), name]);
    }
  }
  searched.set(file, { given, findings });
  return { given, findings };
}

interface Name {
  readonly network: string;
  readonly service: string;
  readonly name: string;
  /**
   * Where the file gives the name. Absent for the service's key and its `aliases`, which always
   * hold.
   */
  readonly path?: Path;
}

function* namesIn(file: StackFile): Iterable<Name> {
  for (const [service, entry] of Object.entries(file.services)) {
    for (const [network, use] of Object.entries(networkUses(entry, file))) {
      for (const name of [service, ...(use?.aliases ?? [])]) yield { network, service, name };
      if (entry.container_name)
        yield { network, service, name: entry.container_name, path: ['services', service, 'container_name'] };
      for (const [other = '', name] of (entry.links ?? []).map((link) => link.split(':')))
        if (name) yield { network, service: other, name, path: ['services', service, 'links'] };
    }
  }
}
