/** `restore` on a member, and what `install --restore` prints of it. */
import type { ApiRestoredInPlace, ApiRestorePreview, Client } from '../../client/index.ts';
import { printable, printableLines } from '../../lib/text.ts';
import { backupSettings } from '../../model/backups/settings.ts';
import { confirm, isInteractive } from '../confirm.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';

export async function fetchBackupSecretName(client: Client): Promise<string> {
  return backupSettings.backupTo.read((await client.swarm.inspect()).Spec.Labels);
}

export function describePreview({ CreatedAt, Changes }: ApiRestorePreview): string {
  if (Changes.length === 0) return `No service, secret, access or lock has changed since the backup of ${CreatedAt}.\n`;
  return `The cluster goes back to ${CreatedAt}:\n${Changes.map((line) => `  ${printable(line)}\n`).join('')}`;
}

/** Lists what a restore would undo, and asks whether to go on. A script needs `force`. */
export async function confirmInPlace(ctx: Context, preview: ApiRestorePreview, force: boolean): Promise<void> {
  ctx.stderr.write(describePreview(preview));
  if (force) return;
  if (!isInteractive(ctx))
    throw new CliError('Error: this node is already part of a cluster, so nothing was restored. To do it, add --force');
  await confirm(ctx, [], 'Restore it on this node?', 'Nothing was restored.');
}

export async function reportRestored(ctx: Context, client: Client, restored: ApiRestoredInPlace): Promise<void> {
  const { CreatedAt, SetAside, Backup, Stopped } = restored;
  const saved = Backup === undefined ? '' : `, and its state in ${Backup}`;
  const stopped = `These services are stopped, because a later image has had their data. Deploy that image again, or restore their volumes. Then start them:

${Stopped.map((name) => `    tscluster service start ${name}\n`).join('')}
`;
  ctx.stdout.write(
    printableLines(`The cluster goes on as of ${CreatedAt}. This node keeps its id, and the other managers join it by themselves.
Its earlier files are in ${SetAside}${saved}.
${Stopped.length === 0 ? '' : stopped}`),
  );
  if ((await fetchBackupSecretName(client)) !== '')
    ctx.stdout.write('Scheduled backups are on hold. When the services are right, run "tscluster backups resume".\n');
}
