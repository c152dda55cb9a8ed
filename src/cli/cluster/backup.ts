import { lstat } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import type { Client } from '../../client/index.ts';
import { isKind } from '../../lib/errors.ts';
import { plural } from '../../lib/text.ts';
import { checkBackupFormat } from '../../pki/backup.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { adviceForBackup } from '../foreign-commands.ts';
import { readData } from '../read-data.ts';
import { writeData } from '../write-data.ts';

export const secretPrompt = 'Enter the join token of managers, or the unlock key: ';

export function define(command: Command, ctx: Context): void {
  command
    .usage('FILE\n        tscluster backup verify FILE')
    .argument('<file>', 'Where to write it; - is standard output')
    .argument('[verified]')
    .addHelpText(
      'after',
      `
The file has the whole state of the cluster, encrypted. It opens with the join token of managers, or
with the unlock key. Managers also keep the backups of the last seven days, in the folder "backups"
of their data directory. "verify" starts a manager from a backup, without a network, to prove it.

The file holds no volumes: "tscluster backups run" saves those.`,
    )
    .action(async (file: string, verified: string | undefined) => {
      if (file === 'verify' && verified === undefined)
        throw new CliError('Error: the file is missing: tscluster backup verify FILE');
      if (verified === undefined) return backupAndWarn(ctx, file);
      if (file === 'verify') return verify(ctx, verified);
      const usage = `Error: unknown command "${file}": use tscluster backup FILE or tscluster backup verify FILE`;
      const advice = adviceForBackup(file);
      throw new CliError(advice === undefined ? usage : `${usage}\n\n${advice}`);
    });
}

async function backupAndWarn(ctx: Context, file: string): Promise<void> {
  // Scripts may use a verb as the name of a file, so it cannot be refused.
  const advice = adviceForBackup(file);
  if (advice !== undefined)
    ctx.stderr.write(`WARNING: this saves no volume, only the cluster's state to the file "${file}". ${advice}\n`);
  await backup(ctx, file);
  ctx.stderr.write(`This backup holds no volumes, only the cluster's state: "tscluster backups run" saves both.\n`);
}

export async function backup(ctx: Context, file: string): Promise<void> {
  const client = await ctx.client();
  await writeData(ctx, file, 'a backup', (signal) => client.swarm.backup(signal));
  if (file === '-') return;
  const path = resolve(ctx.cwd, file);
  ctx.stdout.write(`Backup written to ${file} (${Math.ceil((await lstat(path)).size / 1024)} KiB).
To restore it you need today's join token of managers (tscluster join-token manager)${await offerUnlockKey(client)}: keep it with your passwords.
`);
}

async function offerUnlockKey(client: Client): Promise<string> {
  return (await client.swarm.unlockKey()) === '' ? '' : ', or the unlock key';
}

/** Reads a backup file and checks its format, before the user is asked for a secret. */
export async function readBackup(ctx: Context, file: string): Promise<Buffer> {
  if (file === '-')
    throw new CliError('Error: standard input is needed for the token: save the backup to a file first');
  const bytes = await readData(ctx, file, 'a backup');
  checkBackupFormat(bytes);
  return bytes;
}

async function verify(ctx: Context, file: string): Promise<void> {
  const bytes = await readBackup(ctx, file);
  const { verifyBackup } = await import('../../node/recovery/verify-backup.ts');
  const { clusterId, madeAt, count } = await withSecret(ctx, (secret) => verifyBackup(bytes, secret));
  const counts = (['service', 'task', 'network', 'secret', 'config', 'node'] as const)
    .map((table) => plural(count(table), table))
    .join(', ');
  ctx.stdout.write(`${file} can be restored: a manager started from it.
Cluster ${clusterId} as of ${new Date(madeAt).toISOString()}: ${counts}.
`);
}

/**
 * Calls `open` with the local cluster's secrets. Prompts for a secret only if those do not open the
 * backup.
 */
async function withSecret<T>(ctx: Context, open: (secret: string) => Promise<T>): Promise<T> {
  const known = await fetchOwnSecrets(ctx);
  try {
    if (known !== '') return await open(known);
  } catch (error) {
    if (!isKind(error, 'unauthenticated')) throw error;
  }
  return open(await ctx.readLine(secretPrompt));
}

async function fetchOwnSecrets(ctx: Context): Promise<string> {
  try {
    const client = await ctx.client();
    return `${(await client.swarm.inspect()).JoinTokens?.Manager ?? ''} ${await client.swarm.unlockKey()}`.trim();
  } catch {
    return '';
  }
}
