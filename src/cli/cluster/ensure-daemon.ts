import { ConnectionError } from '../../client/errors.ts';
import type { Client } from '../../client/index.ts';
import { writeAtomically } from '../../lib/atomic-file.ts';
import { ClusterError } from '../../lib/errors.ts';
import { type DaemonFlagValues, daemonFlags, parseDaemonOptions } from '../../node/daemon-options.ts';
import type { Context } from '../context.ts';
import { daemonArgs } from '../daemon/flags.ts';
import {
  changedVariables,
  hostSettingsPath,
  readSettings,
  type Settings,
  type Variables,
  withVariables,
} from '../daemon/settings.ts';
import { assertRoot } from '../daemon/start.ts';
import { hasUnit, restartUnit } from '../daemon/systemd.ts';
import { unusedSettings } from '../daemon/unused-settings.ts';

/** Undoes a daemon start. Called after the settings file is restored. */
type Undo = () => Promise<void>;

/**
 * Runs `enter`, which makes this node a member, against a daemon that has the `given` settings. It
 * starts the daemon if needed. Settings are saved only once a daemon has started with them, and are
 * reverted if the node does not become a member: a wrong flag never outlasts its command.
 */
export async function withDaemon<T>(ctx: Context, given: DaemonFlagValues, enter: () => Promise<T>): Promise<T> {
  const client = await ctx.client();
  if (client.address.kind !== 'unix') {
    refuseIgnored(given, {}, 'Set it on that host');
    return enter();
  }
  const flags = { ...given, socket: client.address.path };
  const settings = readSettings(flags, ctx.env);
  for (const warning of unusedSettings(settings)) ctx.stderr.write(`WARNING: ${warning}\n`);
  const changed = changedVariables(settings.variables, given, ctx.env);
  const hasChanges = Object.keys(changed).length > 0;
  const usesUnit = settings.path === hostSettingsPath && hasUnit();
  if ((await answers(client)) && !(usesUnit && hasChanges && (await isInactive(client)))) {
    const advice = usesUnit ? `Edit ${settings.path} and run "systemctl restart tscluster"` : 'Stop it first';
    refuseIgnored(given, settings.variables, advice);
    return enter();
  }
  if (usesUnit)
    refuseIgnored(
      given,
      { ...settings.variables, ...changed },
      `Set it in ${settings.path}`,
      'systemd starts the daemon',
    );
  const text = hasChanges ? withVariables(settings.text, changed) : settings.text;
  const undo = usesUnit ? startUnit(ctx, changed) : await startInBackground(ctx, flags, settings);
  if (!hasChanges) return enter();
  const wasMember = !(await isInactive(client));
  try {
    await save(settings.path, text);
    const result = await enter();
    ctx.stderr.write(`The daemon's settings are saved in ${settings.path}.\n`);
    return result;
  } catch (error) {
    if (wasMember || (await isInactive(client).catch(() => true)))
      await save(settings.path, settings.text).finally(undo);
    throw error;
  }
}

async function answers(client: Client): Promise<boolean> {
  try {
    await client.ping();
    return true;
  } catch (error) {
    if (error instanceof ConnectionError && !error.sent) return false;
    throw error;
  }
}

async function isInactive(client: Client): Promise<boolean> {
  return (await client.info()).Swarm.LocalNodeState === 'inactive';
}

/**
 * Rejects daemon flags that would be ignored. Addresses and `--socket` are exempt: they go into the
 * request or select the daemon.
 */
function refuseIgnored(
  given: DaemonFlagValues,
  current: Variables,
  advice: string,
  reason = 'a daemon is running already',
): void {
  for (const key of Object.keys(given) as (keyof DaemonFlagValues)[]) {
    const { flag, variable } = daemonFlags[key];
    if (['listenAddr', 'advertiseAddr', 'socket'].includes(key)) continue;
    if ([given[key]].flat().join(',') === (current[variable] ?? '')) continue;
    throw new ClusterError(
      'failed_precondition',
      `${reason}: ${flag} would have no effect. ${advice}, or leave the flag out`,
    );
  }
}

function save(path: string, text: string): Promise<void> {
  return writeAtomically(path, text, { shared: true });
}

function startUnit(ctx: Context, changed: Variables): Undo {
  assertRoot();
  ctx.stderr.write('Starting tscluster.service (log: journalctl -u tscluster).\n');
  restartUnit(changed);
  return async () => restartUnit({});
}

async function startInBackground(ctx: Context, flags: DaemonFlagValues, { variables }: Settings): Promise<Undo> {
  const { dataDir, socket } = parseDaemonOptions(flags, { ...variables, ...ctx.env });
  ctx.stderr.write(`No tscluster daemon answers at unix://${socket}: starting one.\n`);
  const client = await ctx.client();
  const { pid, logFile, stop } = await ctx.startDaemon({ args: daemonArgs(flags), socket, dataDir, client });
  ctx.stderr.write(`Daemon started (pid ${pid}, data in ${dataDir}, log ${logFile}).\n`);
  ctx.stderr.write('It does not start at boot: let your init system run "tscluster daemon".\n');
  return stop;
}
