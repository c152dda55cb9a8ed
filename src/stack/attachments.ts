/** The networks of a service, with its aliases. */
import { defined } from '../lib/defined.ts';
import { isPseudoNetwork } from '../model/network.ts';
import type { NetworkAttachmentConfig } from '../model/spec.ts';
import type { NetworkUse, PortEntry, ServiceEntry, StackFile } from './document.ts';
import { PathError } from './location.ts';
import { type ConvertInput, scopedName } from './names.ts';

type Uses = Readonly<Record<string, NetworkUse | null>>;

/** The service's networks, by their key in the file. Empty for `host` and `none`. */
export function networkUses(entry: ServiceEntry, file: StackFile): Uses {
  if (hostNetwork(entry, file) !== undefined) return {};
  const { networks = {} } = entry;
  return Object.keys(networks).length > 0 ? networks : { default: null };
}

/**
 * `host` or `none`: the name of the service's only network, if that is external, or the mode of a
 * service without networks.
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
 * The cluster forwards no ports to the host's own network. There, a port in host mode only keeps
 * other tasks with this port off the node.
 */
export function publishedPorts(entry: ServiceEntry, file: StackFile): readonly PortEntry[] {
  const host = hostNetwork(entry, file);
  return (entry.ports ?? []).filter(({ mode }) => host === undefined || (host === 'host' && mode === 'host'));
}

export function attachments(
  key: string,
  entry: ServiceEntry,
  { stack, file }: ConvertInput,
): NetworkAttachmentConfig[] {
  // Ignoring it would be dangerous: such a container may rely on the VPN of the other one.
  if (/^(service|container):/.test(entry.network_mode ?? '')) {
    throw new PathError(
      ['network_mode'],
      `: "${entry.network_mode}" is not supported: tasks share no network namespace`,
    );
  }
  const own = hostNetwork(entry, file);
  if (own !== undefined) return [{ Target: own }];
  return Object.entries(networkUses(entry, file))
    .map(([name, use]) => {
      const target = scopedName(stack, name, file.networks[name]);
      const aliases = isPseudoNetwork(target) ? (use?.aliases ?? []) : [...(use?.aliases ?? []), key];
      return {
        Target: target,
        ...(aliases.length === 0 ? {} : { Aliases: aliases }),
        ...defined({ DriverOpts: use?.driver_opts }),
      };
    })
    .sort((a, b) => (a.Target < b.Target ? -1 : 1));
}
