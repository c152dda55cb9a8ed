import type { Command } from 'commander';
import type { ApiCluster, ApiNode, Filters } from '../../client/index.ts';
import { capitalize } from '../../lib/text.ts';
import type { Context } from '../context.ts';
import { collectFilter, formatHelp } from '../options.ts';
import { type Column, printList } from '../output/table.ts';
import { naturally, shortId } from '../output/text.ts';
import { printInfoProblems, printWarnings } from '../output/warnings.ts';

interface Options {
  readonly filter?: Filters;
  readonly format?: string;
  readonly quiet?: true;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-f, --filter <filter>', 'Filter output: id, label, node.label, membership, name, role', collectFilter)
    .option('--format <format>', formatHelp)
    .option('-q, --quiet', 'Only display IDs')
    .action((options: Options) => listNodes(ctx, options));
}

async function listNodes(ctx: Context, options: Options): Promise<void> {
  const client = await ctx.client();
  const nodes = await client.nodes.list(options.filter);
  nodes.sort((a, b) => naturally(a.Description.Hostname ?? '', b.Description.Hostname ?? '') || naturally(a.ID, b.ID));
  if (options.quiet === true && options.format === undefined) {
    for (const node of nodes) ctx.stdout.write(`${node.ID}\n`);
    return;
  }
  const info = nodes.length === 0 ? undefined : await client.info();
  const swarm = info?.Swarm;
  const isTable = (options.format ?? 'table').trim() === 'table';
  printList(ctx, columns({ self: swarm?.NodeID ?? '', cluster: swarm?.Cluster ?? undefined, isTable }), nodes, {
    format: options.format,
    spare: ['ID'],
  });
  if (info === undefined || !isTable) return;
  if (options.format === undefined) await printInfoProblems(ctx, info);
  else printWarnings(ctx, info);
}

interface Shown {
  readonly self: string;
  readonly cluster: ApiCluster | undefined;
  readonly isTable: boolean;
}

function columns({ self, cluster, isTable }: Shown): Column<ApiNode>[] {
  const column = (field: string, header: string, value: (node: ApiNode) => unknown, shown = true): Column<ApiNode> => ({
    field,
    header,
    shown,
    value,
  });
  const mark = (node: ApiNode): string => (isTable && node.ID === self ? ' *' : '');
  return [
    { ...column('ID', 'ID', (node) => node.ID + mark(node)), narrow: (node) => shortId(node.ID) + mark(node) },
    column('Self', 'SELF', (node) => node.ID === self, false),
    column('Hostname', 'HOSTNAME', (node) => node.Description.Hostname ?? ''),
    column('Status', 'STATUS', (node) => capitalize(node.Status.State ?? '') + (isTable ? statusNote(node) : '')),
    column('Availability', 'AVAILABILITY', (node) => capitalize(node.Spec.Availability)),
    column('ManagerStatus', 'MANAGER STATUS', managerStatus),
    column('TLSStatus', 'TLS STATUS', (node) => tlsStatus(node, cluster), cluster?.RootRotationInProgress === true),
    column('EngineVersion', 'ENGINE VERSION', (node) => node.Description.Engine?.EngineVersion ?? ''),
  ];
}

function statusNote({ TsCluster }: ApiNode): string {
  if (TsCluster?.FailoverBraked === true) return ' (failover braked)';
  return TsCluster?.Readmission?.AskedAt === undefined ? '' : ' (asks to be readmitted)';
}

/**
 * Returns Docker's TLS status, which says whether the current signing root issued the node's
 * certificate.
 */
function tlsStatus({ Description: { TLSInfo: own } }: ApiNode, cluster: ApiCluster | undefined): string {
  const issuer = cluster?.TLSInfo?.CertIssuerPublicKey;
  if (own?.CertIssuerPublicKey === undefined || issuer === undefined) return 'Unknown';
  return own.CertIssuerPublicKey === issuer ? 'Ready' : 'Needs Rotation';
}

function managerStatus(node: ApiNode): string {
  const status = node.ManagerStatus;
  if (status === undefined || status === null) return '';
  return status.Leader === true ? 'Leader' : capitalize(status.Reachability ?? '');
}
