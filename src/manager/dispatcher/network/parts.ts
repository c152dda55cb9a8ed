import { defined } from '../../../lib/defined.ts';
import type {
  NetworkRecord,
  NetworkSet,
  PeerRecord,
  SelfRecord,
  ServiceRecord,
  TaskRecord,
} from '../../../model/networks/network.ts';
import type { SiteRecord, TrustRecord } from '../../../model/routes/proxy.ts';

/** The contents of one set, before it is cut into messages. */
export interface Contents {
  self?: SelfRecord;
  peers: PeerRecord[];
  removedPeers: string[];
  networks: NetworkRecord[];
  removedNetworks: string[];
  tasks: TaskRecord[];
  removedTasks: string[];
  services: ServiceRecord[];
  removedServices: string[];
}

/** A part is full with this much payload, roughly measured. */
const partBytesMax = 500_000;
const idBytes = 40;
const recordBytes = 250;
const addressBytes = 80;

export function emptyContents(): Contents {
  return {
    peers: [],
    removedPeers: [],
    networks: [],
    removedNetworks: [],
    tasks: [],
    removedTasks: [],
    services: [],
    removedServices: [],
  };
}

function isEmpty({ self, ...lists }: Contents): boolean {
  return self === undefined && Object.values(lists).every((list: readonly unknown[]) => list.length === 0);
}

export type Part = Contents & Pick<NetworkSet, 'more' | 'sites' | 'removedSites' | 'trust'>;

/**
 * Splits the contents into parts of bounded size. All but the last say that more follow. Empty
 * contents give no part.
 */
export function partsOf(contents: Contents): readonly Part[] {
  const { self, ...lists } = contents;
  if (bytesOfAll(lists) <= partBytesMax) return isEmpty(contents) ? [] : [contents];
  let part = emptyContents();
  const parts = [part];
  let bytes = 0;
  for (const [name, items] of Object.entries(lists) as [keyof typeof lists, readonly Item[]][]) {
    for (const item of items) {
      const itemBytes = bytesOf(item);
      if (bytes + itemBytes > partBytesMax && bytes > 0) {
        part = emptyContents();
        parts.push(part);
        bytes = 0;
      }
      bytes += itemBytes;
      (part[name] as Item[]).push(item);
    }
  }
  return parts.map((one, at) => ({
    ...one,
    ...(at === 0 && self !== undefined ? { self } : {}),
    ...(at < parts.length - 1 ? { more: true } : {}),
  }));
}

/** Splits the records that only proxy nodes get into parts of bounded size. */
export function siteParts(
  all: readonly SiteRecord[],
  removedSites: readonly string[],
  trust: TrustRecord | undefined,
): readonly Part[] {
  if (all.length === 0 && removedSites.length === 0 && trust === undefined) return [];
  let sites: SiteRecord[] = [];
  const parts: Part[] = [{ ...emptyContents(), sites, removedSites, ...defined({ trust }) }];
  let bytes = charsOf(removedSites);
  for (const site of all) {
    if (bytes > partBytesMax) {
      sites = [];
      parts.push({ ...emptyContents(), sites });
      bytes = 0;
    }
    bytes += JSON.stringify(site).length;
    sites.push(site);
  }
  return parts;
}

/** Joins the parts of two sets into one set. */
export function joined(first: readonly Part[], second: readonly Part[] = []): readonly Part[] {
  if (second.length === 0) return first;
  return [...first, ...second].map((part, at, all) => (at < all.length - 1 ? { ...part, more: true } : part));
}

type Item = string | PeerRecord | NetworkRecord | TaskRecord | ServiceRecord;

function bytesOfAll(lists: Omit<Contents, 'self'>): number {
  let bytes = 0;
  for (const items of Object.values(lists) as (readonly Item[])[]) for (const item of items) bytes += bytesOf(item);
  return bytes;
}

function bytesOf(item: Item): number {
  if (typeof item === 'string') return idBytes;
  if ('taskId' in item) {
    const ownPortsBytes = item.ownPorts === undefined ? 0 : JSON.stringify(item.ownPorts).length;
    return recordBytes + addressBytes * item.attachments.length + charsOf(item.names) + ownPortsBytes;
  }
  if ('ports' in item) {
    const aliases = item.networks.flatMap((network) => [...network.aliases, ...(network.privateAliases ?? [])]);
    const nameBytes = charsOf(aliases) + (item.stack?.length ?? 0);
    return recordBytes + addressBytes * (item.networks.length + item.ports.length) + nameBytes;
  }
  if (!('vni' in item)) return recordBytes;
  const reserved = item.subnets.reduce((sum, subnet) => sum + 1 + (subnet.reserved?.length ?? 0), 0);
  return recordBytes + addressBytes * reserved + charsOf(Object.entries(item.options).flat());
}

function charsOf(texts: readonly string[]): number {
  return texts.reduce((sum, text) => sum + text.length + 3, 0);
}
