/**
 * The flags of `update` for routes, messages and backups.
 * Each sets one label, and an empty value removes it.
 */

import type { Command } from 'commander';
import { backupSettings } from '../../model/backups/settings.ts';
import { notifySettings } from '../../model/cluster/notify.ts';
import { routeSettings } from '../../model/routes/settings.ts';
import type { Labels } from '../../model/spec.ts';
import { collect } from '../options.ts';

const { nodes: routeNodes, ...otherRouteSettings } = routeSettings;

/** The label of each setting, by the key under which commander keeps the flag's value. */
export const settingLabels: Readonly<Record<string, { readonly name: string }>> = {
  ...otherRouteSettings,
  ...notifySettings,
  ...backupSettings,
  routeNodes,
};

export function addSettingFlags(command: Command): void {
  command
    .option('--acme-directory <url>', 'ACME directory of the CA for routes ("" = Let\'s Encrypt)')
    .option('--acme-eab <secret>', 'Secret with KEY_ID:HMAC_KEY, for a CA that needs an external account')
    .option('--acme-email <address>', 'Contact address for that CA')
    .option('--backup-keep <counts>', 'How many hourly, daily, weekly, monthly and yearly backups stay ("" = 7d,8w)')
    .option('--backup-pause <duration>', 'The longest pause of a task for its backup ("" = 1m)')
    .option('--backup-schedule <cron>', 'When backups run, in UTC ("" = "30 3 * * *")')
    .option('--backup-to <secret>', 'Secret with the restic repository for backups, and its password ("" = none)')
    .option('--notify <secret>', 'Secret with the URL that gets messages about problems ("" = none)')
    .option('--notify-ping <secret>', 'Secret with the URL that the leader calls each minute ("" = none)')
    .option('--proxy-protocol', 'Whether the trusted proxies send the PROXY protocol (true|false)')
    .option('--route-nodes <constraint>', 'Nodes that serve routes and get their keys ("" = the managers)', collect)
    .option('--trusted-proxies <cidr>', 'Proxies in front of routes, whose X-Forwarded headers are kept', collect);
}

export function withSettings(labels: Labels, options: object): Labels {
  const changed = new Map(Object.entries(labels));
  for (const [key, { name }] of Object.entries(settingLabels)) {
    const given: unknown = Reflect.get(options, key);
    const text = [given].flat().join(',');
    if (text !== '') changed.set(name, text);
    else if (given !== undefined) changed.delete(name);
  }
  return Object.fromEntries(changed);
}
