import type { Command } from 'commander';
import type { ApiCluster, ApiInfo } from '../../client/index.ts';
import { printableLines } from '../../lib/text.ts';
import { backupSettings } from '../../model/backups/settings.ts';
import { tunnelPort } from '../../model/networks/data-path.ts';
import { formatKeep } from '../../presentation/backups.ts';
import { changedSettings } from '../cluster/changed-settings.ts';
import type { Context } from '../context.ts';
import { inspectFormatHelp } from '../options.ts';
import { compileTemplate } from '../output/template.ts';
import { printInfoProblems } from '../output/warnings.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-f, --format <template>', inspectFormatHelp)
    .action(async (options: { format?: string }) => {
      const info = await (await ctx.client()).info();
      const format = options.format ?? '';
      if (format === '') ctx.stdout.write(printableLines(infoText(info)));
      else if (format === 'json') ctx.stdout.write(`${JSON.stringify(info)}\n`);
      else ctx.stdout.write(`${compileTemplate(format).render(info)}\n`);
      if (format === '') await printInfoProblems(ctx, info);
    });
}

const shownMax = 4;

function row(label: string, value: unknown, indent = 0): string {
  return value === undefined || value === null || value === ''
    ? ''
    : `${' '.repeat(indent)}${label}: ${String(value)}\n`;
}

function infoText(info: ApiInfo): string {
  const memory = Number(info['MemTotal'] ?? 0) / 1024 ** 3;
  return [
    row('Name', info.Name),
    row('Server version', info.ServerVersion),
    row('Containers', info['Containers']),
    row('Running', info['ContainersRunning'], 1),
    row('Stopped', info['ContainersStopped'], 1),
    row('Storage driver', info['Driver']),
    row('Default Runtime', info['DefaultRuntime'] as string | undefined),
    row('runc version', (info['RuncCommit'] as { ID?: string } | undefined)?.ID),
    row('Security options', (info['SecurityOptions'] as readonly string[] | undefined)?.join(' ')),
    clusterText(info.Swarm),
    row('Operating system', info['OperatingSystem']),
    row('Architecture', info['Architecture']),
    row('Kernel version', info['KernelVersion']),
    row('CPUs', info['NCPU']),
    memory > 0 ? row('Total memory', `${memory.toFixed(2)}GiB`) : '',
    row('Data directory', info['DockerRootDir']),
  ].join('');
}

function addressText({ DefaultAddrPool, SubnetSize, DataPathPort, TsCluster }: ApiCluster): string {
  return [
    row('Default address pools', some(DefaultAddrPool ?? []), 1),
    row('Subnet size', SubnetSize, 1),
    row('Gateway pools', TsCluster?.GatewayPools?.join(', '), 1),
    row('Ingress pool', TsCluster?.IngressPool, 1),
    row('Data path', TsCluster?.DataPath, 1),
    row('Data path port', TsCluster?.DataPath === 'encrypted' ? tunnelPort : DataPathPort, 1),
  ].join('');
}

function backupsText({ Spec, TsCluster }: ApiCluster): string {
  const labels = Spec?.Labels;
  const { backupTo, backupSchedule, backupKeep } = backupSettings;
  if (backupTo.read(labels) === '') return '';
  if (TsCluster?.RehearsalOf !== undefined) return row('Backups', `secret ${backupTo.read(labels)}, read-only`, 1);
  const keep = formatKeep(backupKeep.read(labels));
  const text = `secret ${backupTo.read(labels)}, schedule "${backupSchedule.read(labels)}" (UTC), keep ${keep}`;
  return row('Backups', text, 1);
}

function settingsText({ Spec = {} }: ApiCluster): string {
  const lines = changedSettings(Spec).map((line) => `  ${line}\n`);
  return lines.length === 0 ? '' : ` Changed settings:\n${lines.join('')}`;
}

/** Abbreviates the list: excluding a host's network can split 10/8 into many pools. */
function some(list: readonly string[]): string {
  const [shown, rest] = [list.slice(0, shownMax).join(', '), list.length - shownMax];
  return rest > 0 ? `${shown} and ${rest} more` : shown;
}

function clusterText(swarm: ApiInfo['Swarm']): string {
  const active = swarm.LocalNodeState === 'active' || swarm.LocalNodeState === 'pending';
  const managers = (swarm.RemoteManagers ?? []).map((manager) => `  ${manager.Addr}\n`).sort();
  return [
    row('Cluster', swarm.LocalNodeState),
    row('Error', swarm.Error, 1),
    active ? row('Node ID', swarm.NodeID, 1) : '',
    active ? row('Is manager', swarm.ControlAvailable, 1) : '',
    swarm.ControlAvailable
      ? row('Cluster ID', swarm.Cluster?.ID, 1) + row('Managers', swarm.Managers, 1) + row('Nodes', swarm.Nodes, 1)
      : '',
    swarm.ControlAvailable ? addressText(swarm.Cluster ?? {}) + backupsText(swarm.Cluster ?? {}) : '',
    active ? row('Node address', swarm.NodeAddr, 1) : '',
    row('Data path address', swarm.TsCluster?.DataPathAddr, 1),
    ...(swarm.TsCluster?.AddressNotes ?? []).map((note) => row('Note', note, 1)),
    active && managers.length > 0 ? ` Manager addresses:\n${managers.join('')}` : '',
    swarm.ControlAvailable ? settingsText(swarm.Cluster ?? {}) : '',
  ].join('');
}
