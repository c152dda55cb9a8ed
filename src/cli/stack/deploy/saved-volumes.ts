/**
 * Finds what is left of the volumes that a deploy adds: their files, or their backups, which only
 * the repository remembers.
 */

import type { Client } from '../../../client/index.ts';
import { deadline } from '../../../lib/clock.ts';
import { compareStrings } from '../../../lib/compare.ts';
import { messageOf } from '../../../lib/errors.ts';
import { listed } from '../../../lib/listed.ts';
import { humanSize } from '../../../lib/text.ts';
import { backupSettings, otherBackupsPage } from '../../../model/backups/settings.ts';
import { replicasOf } from '../../../model/defaults.ts';
import type { BackupListing } from '../../../model/messages/backups.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { imaginedTask } from '../../../tasks/hypothetical-task.ts';
import { isDefined, listTaskVolumes } from '../../../tasks/mounts.ts';
import { parseSlot } from '../../../tasks/name.ts';
import type { Context } from '../../context.ts';
import { ago } from '../../output/time.ts';
import type { Deploy } from './plan.ts';

interface AddedVolume {
  readonly name: string;
  readonly service: string;
  /** False if the volume's task has to wait, perhaps for this very backup. */
  readonly starts: boolean;
}

/**
 * How long to wait for the nodes, and again for the repository. A deploy must not depend on either.
 */
const waitLimitS = 5;

/**
 * Returns, by service, warnings of volumes that would start empty although they have a backup.
 * Never fails.
 */
export async function findSavedVolumes(ctx: Context, deploy: Deploy): Promise<ReadonlyMap<string, readonly string[]>> {
  const added = listAddedVolumes(deploy);
  if (added.length === 0) return new Map();
  const client = await ctx.client();
  const absent = await limitWait(ctx, filterAbsent(client, added)).catch(() => []);
  if (absent.length === 0) return new Map();
  const listing = await limitWait(ctx, client.backups.listWithOthers()).catch((error: unknown) => {
    const names = listed(absent.map(({ name }) => name));
    ctx.stderr.write(
      `WARNING: cannot tell whether the new volume ${names} has a backup (${messageOf(error)}): see "tscluster backups ls"\n`,
    );
    return { Runs: [] };
  });
  const warningsOf = (volumes: readonly AddedVolume[]) =>
    volumes.flatMap((one) => warnOfEmptyStart(one, listing, ctx.clock.now()));
  return new Map(
    [...Map.groupBy(absent, ({ service }) => service)].map(([name, volumes]) => [name, warningsOf(volumes)]),
  );
}

/** Whether a new service mounts a local volume that a node has already. Never fails. */
export async function adoptsVolume(ctx: Context, { operations }: Deploy): Promise<boolean> {
  const names = operations.flatMap((one) =>
    one.kind === 'service' && one.action === 'new' ? listLocalVolumeNames(one.spec) : [],
  );
  if (names.length === 0) return false;
  const listing = await limitWait(ctx, (await ctx.client()).volumes.listAbout({ prefixes: names })).catch(
    () => undefined,
  );
  return (listing?.Volumes ?? []).some(({ Name, Status }) => names.includes(Name) && (Status?.Nodes ?? []).length > 0);
}

function limitWait<T>({ clock }: Context, work: Promise<T>): Promise<T> {
  return deadline(clock, waitLimitS * 1000, work, () => new Error(`no answer within ${waitLimitS} s`));
}

/** Lists the local volumes of new tasks that their slots did not have. Most deploys have none. */
function listAddedVolumes({ operations, checked }: Deploy): readonly AddedVolume[] {
  const added = operations.flatMap((operation) => {
    if (operation.kind !== 'service' || operation.isInterim) return [];
    const { name: service, spec, existing } = operation;
    const tasks = checked.services.findLast(({ name }) => name === service)?.forecast.Created ?? [];
    return tasks.flatMap(({ Name, NodeID }) => {
      const slot = parseSlot(Name).number || 0;
      const before =
        existing !== undefined && slot <= replicasOf(existing.Spec) ? listLocalVolumeNames(existing.Spec, slot) : [];
      const names = listLocalVolumeNames(spec, slot).filter((name) => !before.includes(name));
      return names.map((name) => ({ name, service, starts: NodeID !== '' }));
    });
  });
  return [...new Map(added.map((one) => [one.name, one])).values()];
}

/** Lists the local volumes of a slot, by default of the first. */
export function listLocalVolumeNames(spec: ServiceSpec, slot?: number): readonly string[] {
  const volumes = listTaskVolumes(imaginedTask({ id: '', spec }, slot), undefined);
  return volumes.filter(({ mount }) => !isDefined(mount)).map(({ name }) => name);
}

/** Keeps the volumes whose files are nowhere, if the cluster has a repository. */
async function filterAbsent(client: Client, added: readonly AddedVolume[]): Promise<readonly AddedVolume[]> {
  if (backupSettings.backupTo.read((await client.info({ warnings: false })).Swarm.Cluster?.Spec?.Labels) === '')
    return [];
  const { Volumes } = await client.volumes.listAbout({ prefixes: added.map(({ name }) => name) });
  const present = (Volumes ?? []).filter(
    ({ Status, Driver, Options }) =>
      (Status?.Nodes ?? []).length > 0 || Driver !== 'local' || Object.keys(Options ?? {}).length > 0,
  );
  return added.filter(({ name }) => !present.some(({ Name }) => Name === name));
}

/**
 * Warns that a volume starts empty although it has a backup. The warning names that backup, because
 * the next run saves the empty volume as the newest backup.
 */
function warnOfEmptyStart(volume: AddedVolume, { Runs, Others }: BackupListing, now: number): readonly string[] {
  const { name, starts } = volume;
  const runs = Others?.Runs?.toSorted((one, other) => compareStrings(one.CreatedAt, other.CreatedAt)) ?? Runs;
  const run = runs.findLast(({ Volumes }) => Volumes.some(({ Name }) => Name === name));
  const saved = run?.Volumes.find(({ Name }) => Name === name);
  if (run === undefined || saved === undefined) return [];
  const backup = `a backup of it from ${ago(run.CreatedAt, now).toLowerCase()} (${humanSize(saved.Size)})`;
  const text = `volume "${name}" ${starts ? 'starts empty' : 'is on no node'}, although the repository has ${backup}`;
  if (run.OtherCluster !== undefined)
    return [
      `${text} that another cluster made. To get that back, run "tscluster backups ls", or see ${otherBackupsPage}`,
    ];
  const command = `tscluster volume restore ${name} --at ${run.ID}`;
  return [`${text}. To restore that (once the empty volume exists, a script needs --force): ${command}`];
}
