/**
 * The handlers that pass requests for backups on to the leader's `BackupLoop`, and the rules for
 * the secret of the backups.
 */

import { ClusterError, invalid } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import { getBackupSecretName, readResticEnv } from '../../model/backups/restic-env.ts';
import { backupSettings } from '../../model/backups/settings.ts';
import type { BackupJob, BackupWork } from '../../model/messages/backups.ts';
import type { Cluster } from '../../model/objects.ts';
import type { Labels, ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { changeBackupStatus } from '../writes/backups.ts';
import type { ControlApiOptions, Handler } from './context.ts';

export async function beginBackupWork(
  options: ControlApiOptions,
  { work, by }: { readonly work: BackupWork; readonly by?: string | undefined },
): Promise<BackupJob> {
  options.log.info('a user asks for work on the backups', { by, ...work });
  if (work.kind === 'run' || work.kind === 'erase') refuseRehearsal(options.store.view);
  return requireLoop(options).begin(work);
}

export const showBackupJob: Handler<'backups.job'> = async (options, { id, from }) =>
  requireLoop(options).job(id, from);

export const openRepository: Handler<'backups.open'> = () =>
  Promise.reject(new ClusterError('unimplemented', 'each manager opens the repository itself'));

export const resumeBackups: Handler<'backups.resume'> = ({ store }) =>
  store.transact((tx) => {
    refuseRehearsal(tx);
    readResticEnv(tx);
    const wasHeld = tx.cluster()?.backups?.isHeld === true;
    if (wasHeld) changeBackupStatus(tx, ({ isHeld: _, ...status }) => ({ ...status, since: tx.now }));
    return { wasHeld };
  });

function refuseRehearsal(view: ClusterView): void {
  if (view.cluster()?.rehearsalOf === undefined) return;
  throw new ClusterError(
    'failed_precondition',
    'this cluster is a rehearsal, which never saves or prunes backups and cannot become the real one: to replace that, remove the rehearsal, and run "tscluster restore" without --rehearse',
  );
}

function requireLoop({ backups }: ControlApiOptions): NonNullable<ControlApiOptions['backups']> {
  if (backups !== undefined) return backups;
  throw makeNoBackupsError();
}

export function makeNoBackupsError(): ClusterError {
  return new ClusterError('failed_precondition', 'a cluster of "tscluster dev" makes no backups');
}

/**
 * Returns the status of backups that goes with the cluster's next labels. A new schedule counts
 * from now, so no run is made for its earlier due times.
 */
export function deriveBackupStatus({ spec, backups }: Cluster, labels: Labels, now: number): Pick<Cluster, 'backups'> {
  const changes = ({ name }: { readonly name: string }) => spec.Labels[name] !== labels[name];
  if (!changes(backupSettings.backupTo) && !changes(backupSettings.backupSchedule)) return {};
  const { last, ...rest } = backups ?? {};
  return { backups: { ...rest, since: now, ...(last && !changes(backupSettings.backupTo) && { last }) } };
}

const why = 'it opens all backups, with the keys of the cluster, so only managers may have it';

/** Refuses the cluster's next `labels` if a service has the secret that they name for backups. */
export function checkBackupSecretUnused(view: ClusterView, labels: Labels): void {
  const name = backupSettings.backupTo.read(labels);
  const users = view.versionsOf('secret', name).flatMap(({ id }) => [...view.servicesUsingSecret(id)]);
  if (users.length === 0) return;
  throw invalid(
    `secret ${name} is given to ${listed(users.map(({ spec }) => spec.Name))}, but ${why}: use another one`,
  );
}

export function refuseBackupSecret(view: ClusterView, { TaskTemplate }: ServiceSpec): void {
  const name = getBackupSecretName(view);
  if (TaskTemplate.ContainerSpec.Secrets?.some(({ SecretName }) => SecretName === name))
    throw invalid(`secret ${name} is that of --backup-to, and no service gets it: ${why}`);
}
