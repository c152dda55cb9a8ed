import type { Command } from 'commander';
import { parseDaemonOptions } from '../../node/daemon-options.ts';
import type { Context } from '../context.ts';
import { addDaemonFlags, daemonFlagValues } from './flags.ts';
import { readSettings } from './settings.ts';
import { assertRoot } from './start.ts';

export function define(command: Command, ctx: Context): void {
  command.usage('[OPTIONS]');
  addDaemonFlags(command, []);
  command.option(
    '--halt',
    'Stop the containers before the host shuts down, then exit; they start with the next daemon',
  );
  command.action(async (options: Record<string, unknown>) => {
    const flags = daemonFlagValues(options);
    const settings = parseDaemonOptions(flags, { ...readSettings(flags, ctx.env).variables, ...ctx.env });
    const { runDaemon } = await import('../../node/daemon.ts');
    const halts = options['halt'] === true;
    if (halts) assertRoot('stopping the containers needs root');
    await runDaemon(settings, { halts });
  });
}
