import type { Command } from 'commander';
import { parseDaemonOptions } from '../../node/daemon-options.ts';
import type { Context } from '../context.ts';
import { addDaemonFlags, daemonFlagValues } from './flags.ts';
import { haltByDaemon } from './halt.ts';
import { readSettings } from './settings.ts';
import { assertRoot } from './start.ts';
import { unusedSettings } from './unused-settings.ts';

export function define(command: Command, ctx: Context): void {
  command.usage('[OPTIONS]');
  addDaemonFlags(command, []);
  command.option(
    '--halt',
    'Stop the containers before the host shuts down, then exit; they start with the next daemon',
  );
  command.action(async (options: Record<string, unknown>) => {
    const flags = daemonFlagValues(options);
    const saved = readSettings(flags, ctx.env);
    for (const warning of unusedSettings(saved, ctx.env)) ctx.stderr.write(`WARNING: ${warning}\n`);
    const settings = parseDaemonOptions(flags, { ...saved.variables, ...ctx.env });
    // As under systemd, the file also sets variables like HTTPS_PROXY.
    for (const [name, value] of Object.entries(saved.variables)) process.env[name] ??= value;
    const halts = options['halt'] === true;
    if (halts) assertRoot('stopping the containers needs root');
    if (halts && (await haltByDaemon(settings))) return;
    const { runDaemon } = await import('../../node/daemon/daemon.ts');
    await runDaemon(settings, { halts });
  });
}
