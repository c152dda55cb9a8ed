/**
 * Describes a write of the cluster object for its event. The description names settings, but no
 * values. Pure.
 */

import { defined } from '../../lib/defined.ts';
import { listed } from '../../lib/listed.ts';
import { moveText } from '../../model/cluster/rebalancing.ts';
import { sameSpec } from '../../model/equal.ts';
import type { Cluster } from '../../model/objects.ts';
import type { TableEvent } from '../../model/view.ts';

/** Returns the event's attributes. `bookkeeping` marks a write that is no news for people. */
export function describeClusterChange({ before, after }: TableEvent<'cluster'>): Record<string, string> {
  if (before === undefined || after === undefined) return {};
  const backup = findBackupStep(before, after);
  const { rebalanced, text } = describeRebalancing(before, after);
  const settings = listChangedSettings(before, after);
  const message = [
    text,
    backup && `backup ${backup}`,
    settings.length > 0 && `changed ${listed(settings)}`,
    before.recoveredAt !== after.recoveredAt && 'recovered',
    ...describeCredentials(before, after),
    ...listNewLocks(before, after).map((lock) => `${lock} started`),
    ...listNewLocks(after, before).map((lock) => `${lock} ended`),
  ]
    .filter(Boolean)
    .join('; ');
  if (message === '' && rebalanced === undefined) return { bookkeeping: 'true' };
  return defined({ backup, rebalanced, message: message || undefined });
}

function findBackupStep({ backups: old }: Cluster, { backups }: Cluster): string | undefined {
  const { running, last } = backups ?? {};
  if (last !== undefined && last.id !== old?.last?.id) return last.failures.length === 0 ? 'succeeded' : 'failed';
  return running !== undefined && running.id !== old?.running?.id ? 'started' : undefined;
}

function describeRebalancing(before: Cluster, after: Cluster): { rebalanced?: string; text?: string } {
  const [old, run] = [before.rebalancing, after.rebalancing];
  if (run === undefined || (run.Number === old?.Number && run.TaskID === old.TaskID && run.Err === old.Err)) return {};
  const move = run.TaskID === undefined ? undefined : run.Moves[run.Done];
  const text = move === undefined ? (run.Err ?? '') : `moving ${moveText(move)}`;
  return { rebalanced: `${run.Done}/${run.Moves.length}`, text };
}

function listChangedSettings(before: Cluster, after: Cluster): readonly string[] {
  const read = ({ spec: { Labels, ...sections }, dataPath }: Cluster): ReadonlyMap<string, unknown> =>
    new Map(Object.entries({ ...Labels, ...sections, 'data-path': dataPath?.wanted }));
  const [old, now] = [read(before), read(after)];
  return [...new Set([...old.keys(), ...now.keys()])]
    .filter((name) => !sameSpec(old.get(name), now.get(name)))
    .map((name) => name.replace(/^tscluster\./, ''));
}

function* describeCredentials(before: Cluster, after: Cluster): Iterable<string> {
  const [old, now] = [before.rootCa, after.rootCa];
  if (old.rotation?.certPem !== now.rotation?.certPem) yield `CA rotation ${now.rotation ? 'started' : 'ended'}`;
  for (const role of ['worker', 'manager'] as const)
    if (old.joinTokens[role] !== now.joinTokens[role]) yield `new join token for ${role}s`;
  if (after.unlockKey !== undefined && after.unlockKey !== before.unlockKey) yield 'new unlock key';
}

function listNewLocks({ volumeHolds: known = [] }: Cluster, { volumeHolds = [] }: Cluster): readonly string[] {
  return volumeHolds
    .filter(({ id }) => !known.some((lock) => lock.id === id))
    .map(({ by, volume }) => `${by} of volume ${volume}`);
}
