import type { Command } from 'commander';
import { openBackup } from '../../pki/backup.ts';
import type { Context } from '../context.ts';
import { addDaemonFlags, daemonFlagValues } from '../daemon/flags.ts';
import { printFirstWarnings } from '../output/warnings.ts';
import { readBackup, secretPrompt } from './backup.ts';
import { withDaemon } from './ensure-daemon.ts';
import { adoptSocket } from './host-of.ts';
import { dataPathHelp } from './init.ts';
import { joinCommands } from './join-token.ts';

interface Options {
  readonly advertiseAddr?: string;
  readonly dataPathAddr?: string;
  readonly listenAddr?: string;
}

export function define(command: Command, ctx: Context): void {
  command.usage('[OPTIONS] FILE').argument('<file>').option('--data-path-addr <addr>', dataPathHelp);
  addDaemonFlags(command, []);
  command.action(async (file: string, options: Options) => {
    adoptSocket(command);
    const bytes = await readBackup(ctx, file);
    const secret = await ctx.readLine(secretPrompt);
    const { madeAt } = openBackup(bytes, secret); // before a daemon is started
    const client = await ctx.client();
    const { advertiseAddr: AdvertiseAddr = '', listenAddr: ListenAddr = '' } = options;
    const nodeId = await withDaemon(ctx, daemonFlagValues({ ...options }), () =>
      client.swarm.restore(bytes, secret, { AdvertiseAddr, ListenAddr, DataPathAddr: options.dataPathAddr }),
    );
    ctx.stdout.write(`The cluster goes on as of ${new Date(madeAt).toISOString()}, with this node as its only manager.

Nodes that do not find it by themselves need the join command again. Their containers go on:

${await joinCommands(client, nodeId)}`);
    printFirstWarnings(ctx, await client.info());
  });
}
