/**
 * Converts a checked stack file to the bodies of API requests. Pure: the caller reads files and
 * environment.
 */

import { defined } from '../lib/defined.ts';
import { invalid } from '../lib/errors.ts';
import { getOwn } from '../lib/record.ts';
import type { NetworkSpec, ServiceSpec } from '../model/spec.ts';
import { networkUses } from './attachments.ts';
import { convertService } from './convert-service.ts';
import type { FileEntry, MountKind, NetworkEntry, Pairs, StackFile } from './file/document.ts';
import type { Refuse } from './file/location.ts';
import { at, atOnce, attempt, PathError } from './file/location.ts';
import { type ConvertInput, dnsName, scopedName, stackLabels } from './names.ts';
import { checkStackRoutes } from './routes.ts';
import { isBridgeNetwork } from './warnings.ts';

export interface PlannedMount {
  readonly Source: string;
  readonly Target: string;
  readonly Kind: MountKind;
  /** For people: what the mount has become, and why. */
  readonly Note: string;
}

/** Services refer to other objects by name, because only the cluster knows ids. */
export interface ServicePlan {
  readonly spec: ServiceSpec;
  /** The service's name in the file. */
  readonly key: string;
  /** What the service's relative mounts have become. */
  readonly mounts?: readonly PlannedMount[];
}

export interface FilePlan {
  readonly Name: string;
  readonly Labels: Pairs;
  readonly Data?: string;
  readonly Driver?: { readonly Name: string; readonly Options?: Pairs };
  readonly Templating?: { readonly Name: string };
}

export interface NetworkPlan {
  readonly Name: string;
  readonly Driver: string;
  readonly Options: Pairs;
  readonly Labels: Pairs;
  readonly Internal: boolean;
  readonly Attachable: boolean;
  /** Only when the file says so. */
  readonly EnableIPv6?: boolean;
  readonly IPAM: NonNullable<NetworkSpec['IPAM']> | null;
}

export interface StackPlan {
  readonly services: readonly ServicePlan[];
  /** The names of the file's services whose profiles are not active. A deploy leaves them alone. */
  readonly inactive?: readonly string[];
  readonly networks: readonly NetworkPlan[];
  /** Names that must exist already. */
  readonly externalNetworks: readonly string[];
  readonly secrets: readonly FilePlan[];
  readonly configs: readonly FilePlan[];
}

export function convertStack(input: ConvertInput, refuse = atOnce): StackPlan {
  const { file, stack } = input;
  if (stack.trim() === '') throw invalid('invalid stack name: must not be empty');
  const used = usedNetworks(file, refuse);
  const external = used
    .filter((key) => file.networks[key]?.external === true)
    .map((key) => dnsName(stack, key, file.networks[key]));
  const own = used.filter((key) => file.networks[key]?.external !== true);
  const services = Object.keys(file.services)
    .sort()
    .flatMap(
      (key) => attempt(refuse, () => ({ key, spec: at(['services', key], () => convertService(key, input)) })) ?? [],
    );
  attempt(refuse, () => checkStackRoutes(services));
  attempt(refuse, () => checkDots('services', Object.keys(file.services)));
  attempt(refuse, () =>
    checkDots(
      'networks',
      own.filter((key) => file.networks[key]?.name === undefined),
    ),
  );
  return {
    services,
    networks: own.map((key) => networkPlan(stack, key, file.networks[key] ?? {})),
    externalNetworks: external,
    secrets: filePlans(input, 'secrets', refuse),
    configs: filePlans(input, 'configs', refuse),
  };
}

function checkDots(section: string, keys: readonly string[]): void {
  const byName = new Map<string, string>();
  for (const key of keys) {
    const other = byName.get(dnsName('', key));
    if (other !== undefined)
      throw new PathError([section, key], `: a dot becomes a dash, so ${other} has the same name: rename one`);
    byName.set(dnsName('', key), key);
  }
}

/** Lists the networks that services are on: those that they name, or `default`. */
function usedNetworks(file: StackFile, refuse: Refuse): string[] {
  const used = new Set<string>();
  for (const [name, service] of Object.entries(file.services)) {
    for (const key of Object.keys(networkUses(service, file))) {
      if (getOwn(file.networks, key) === undefined && key !== 'default') {
        refuse(
          new PathError(['services', name, 'networks'], `: undefined network "${key}": declare it under networks`),
        );
      }
      used.add(key);
    }
  }
  return [...used].sort();
}

function networkPlan(stack: string, key: string, entry: NetworkEntry): NetworkPlan {
  return {
    Name: dnsName(stack, key, entry),
    ...(isBridgeNetwork(entry)
      ? { Driver: 'overlay', Options: {} }
      : { Driver: entry.driver ?? 'overlay', Options: entry.driver_opts ?? {} }),
    Labels: stackLabels(stack, entry.labels),
    Internal: entry.internal ?? false,
    Attachable: entry.attachable ?? false,
    ...defined({ EnableIPv6: entry.enable_ipv6 }),
    IPAM: entry.ipam === undefined ? null : ipam(entry.ipam),
  };
}

function ipam(entry: NonNullable<NetworkEntry['ipam']>): NonNullable<NetworkPlan['IPAM']> {
  const configs = (entry.config ?? []).map(({ subnet, ip_range: range, gateway, aux_addresses: reserved }) => ({
    ...defined({ Subnet: subnet, IPRange: range, Gateway: gateway, AuxiliaryAddresses: reserved }),
  }));
  return {
    Driver: entry.driver ?? '',
    ...defined({ Options: entry.options }),
    Config: configs.filter((config) => Object.keys(config).length > 0),
  };
}

function filePlans(input: ConvertInput, section: 'secrets' | 'configs', refuse: Refuse): FilePlan[] {
  return Object.entries(input.file[section])
    .filter(([, entry]) => entry.external !== true)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, entry]) => {
      const data = attempt(refuse, () => at([section, key], () => dataOf(entry, input)));
      return {
        Name: scopedName(input.stack, key, entry),
        Labels: stackLabels(input.stack, entry.labels),
        ...(data === undefined ? {} : { Data: toBase64(data) }),
        ...(entry.driver === undefined
          ? {}
          : {
              Driver: {
                Name: entry.driver,
                ...defined({ Options: entry.driver_opts }),
              },
            }),
        ...(entry.template_driver === undefined ? {} : { Templating: { Name: entry.template_driver } }),
      };
    });
}

/**
 * Returns the content of a secret or config. Returns undefined for an entry with a driver, which
 * supplies the data.
 */
function dataOf(entry: FileEntry, { contents }: ConvertInput): Uint8Array | undefined {
  if (entry.driver !== undefined) return undefined;
  if (entry.content !== undefined) return Buffer.from(entry.content);
  if (entry.file !== undefined) return contents.get(entry.file);
  if (entry.environment === undefined) {
    throw invalid('needs one of: file, content, environment, driver, external');
  }
  throw invalid(`the variable ${entry.environment} is not set`);
}

function toBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64');
}
