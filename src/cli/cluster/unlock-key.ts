import type { Command } from 'commander';
import type { ClusterSpec } from '../../model/spec.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { changeCluster } from './change.ts';

interface Options {
  readonly quiet?: boolean;
  readonly rotate?: boolean;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-q, --quiet', 'Only display the key')
    .option('--rotate', 'Rotate the unlock key')
    .action((options: Options) => showKey(ctx, options));
}

async function showKey(ctx: Context, options: Options): Promise<void> {
  const client = await ctx.client();
  if (options.rotate === true) {
    const keep = (spec: ClusterSpec) => {
      if (!spec.EncryptionConfig.AutoLockManagers)
        throw new CliError('cannot rotate because autolock is not turned on');
      return spec;
    };
    await changeCluster(client, keep, { rotateUnlockKey: true });
    if (options.quiet !== true) ctx.stdout.write('Successfully rotated manager unlock key.\n\n');
  }
  const key = await client.swarm.unlockKey();
  if (key === '') throw new CliError('no unlock key is set');
  ctx.stdout.write(options.quiet === true ? `${key}\n` : unlockAdvice(key));
}

export function unlockAdvice(key: string): string {
  return (
    'To unlock a manager after it restarts, run the `tscluster unlock` command and\n' +
    `provide the following key:\n\n    ${key}\n\n` +
    'Keep it in a password manager: without it no manager can be started again.\n'
  );
}
