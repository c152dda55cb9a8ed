/**
 * Keeps the host's conntrack table small. It has only 8,192 entries on a host of 1 GB, and the
 * proxy opens a connection for each POST. Pure.
 */
import { encryptedPort, type SelfRecord } from '../../../model/networks/network.ts';
import type { TablePlan } from '../kernel/table.ts';
import { tunnelLinks } from '../kernel/tunnel-link.ts';
import { ingressLink, linkPrefix } from './names.ts';

export const untrackedSet = ['untracked', { kind: 'set', type: 'type inet_service;' }] as const;

/**
 * The chains that exempt VXLAN in the tunnel from tracking. VXLAN gives each inner connection its
 * own source port, so tracking it would triple the entries.
 */
export const untracking: TablePlan['chains'] = new Map([
  ['untrack_in', ['type filter hook prerouting priority raw;', `iifname ${tunnelLinks} udp dport @untracked notrack`]],
  ['untrack_out', ['type filter hook output priority raw;', `oifname ${tunnelLinks} udp dport @untracked notrack`]],
]);

export function untrackedPorts(self: SelfRecord, isUntracked = false): readonly string[] {
  return isUntracked ? [`${self.dataPathPort}`, `${encryptedPort(self)}`] : [];
}

const brief = 'meta l4proto tcp ct timeout set "brief"';

/**
 * Shortens the life of a reset connection's entry to one second. The proxy ends each connection to
 * a task with a reset, and Linux would keep the entry for ten seconds. These connections have to
 * stay tracked, because firewalls admit their answers by their entries.
 */
export const briefEntries = {
  objects: ['ct timeout brief { protocol tcp; policy = { close: 1 }; }'],
  chains: new Map([
    ['brief_in', ['type filter hook prerouting priority filter;', `iifname "${ingressLink}" ${brief}`]],
    [
      'brief_out',
      ['type filter hook output priority filter;', `oifname { "${linkPrefix}*", "${ingressLink}" } ${brief}`],
    ],
  ]),
} satisfies Partial<TablePlan>;
