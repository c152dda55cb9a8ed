import type { Command } from 'commander';
import type { ApiContainer, ApiContainerPort, Filters } from '../../client/index.ts';
import { defined } from '../../lib/defined.ts';
import { getOwn } from '../../lib/record.ts';
import { ellipsis } from '../../lib/text.ts';
import type { Context } from '../context.ts';
import { collectFilter, formatHelp, integer } from '../options.ts';
import { labelsText } from '../output/objects.ts';
import { foldPorts } from '../output/services.ts';
import { type Column, printList } from '../output/table.ts';
import { nodeName } from '../output/tasks.ts';
import { shortId } from '../output/text.ts';
import { ago } from '../output/time.ts';

interface Options {
  readonly all?: true;
  readonly filter?: Filters;
  readonly format?: string;
  readonly last?: number;
  readonly latest?: true;
  readonly quiet?: true;
  readonly trunc: boolean;
}

const commandWidth = 20;

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-a, --all', 'Show all containers (default shows just running)')
    .option(
      '-f, --filter <filter>',
      'Filter output: ancestor, before, exited, expose, health, id, label, name, network, node, publish, since, status, volume',
      collectFilter,
    )
    .option('--format <format>', formatHelp)
    .option('-n, --last <count>', 'Show the last created containers (includes all states)', integer)
    .option('-l, --latest', 'Show the latest created container (includes all states)')
    .option('--no-trunc', 'Do not truncate output')
    .option('-q, --quiet', 'Only display container IDs')
    .action((options: Options) => listContainers(ctx, options));
}

async function listContainers(ctx: Context, options: Options): Promise<void> {
  const client = await ctx.client();
  const limit = options.latest === true ? 1 : options.last;
  const containers = await client.containers.list(options.filter, defined({ all: options.all, limit }));
  if (options.quiet === true && options.format === undefined) {
    for (const { Id } of containers) ctx.stdout.write(`${options.trunc ? shortId(Id) : Id}\n`);
    return;
  }
  const nodes = new Map((await client.nodes.list()).map((node) => [node.ID, nodeName(node)]));
  printList(ctx, columns(ctx, { trunc: options.trunc, nodes }), containers, {
    format: options.format,
    spare: options.trunc ? ['COMMAND', 'CREATED', 'PORTS', 'IMAGE'] : [],
  });
}

function columns(
  ctx: Context,
  { trunc, nodes }: { readonly trunc: boolean; readonly nodes: ReadonlyMap<string, string> },
): readonly Column<ApiContainer>[] {
  const column = (field: string, header: string, value: (one: ApiContainer) => unknown, shown = true) => ({
    field,
    header,
    value,
    shown,
  });
  const created = ({ Created }: ApiContainer) => new Date(Created * 1000).toISOString();
  const nodeOf = ({ Labels }: ApiContainer) => Labels['com.docker.swarm.node.id'] ?? '';
  return [
    column('ID', 'CONTAINER ID', ({ Id }) => (trunc ? shortId(Id) : Id)),
    column('Image', 'IMAGE', ({ Image }) => Image),
    column('Command', 'COMMAND', ({ Command }) => `"${trunc ? ellipsis(Command, commandWidth) : Command}"`),
    column('RunningFor', 'CREATED', (one) => ago(created(one), ctx.clock.now())),
    column('Status', 'STATUS', ({ Status }) => Status),
    column('Ports', 'PORTS', ({ Ports }) => describePorts(Ports)),
    column('Names', 'NAMES', ({ Names }) => Names.map((name) => name.replace(/^\//, '')).join(',')),
    column('Node', 'NODE', (one) => nodes.get(nodeOf(one)) ?? nodeOf(one)),
    column('CreatedAt', 'CREATED AT', created, false),
    column('State', 'STATE', ({ State }) => State, false),
    column('Labels', 'LABELS', ({ Labels }) => labelsText(Labels), false),
    column(
      'Label',
      'LABEL',
      ({ Labels }) =>
        (key: unknown) =>
          getOwn(Labels, String(key)) ?? '',
      false,
    ),
    column('Networks', 'NETWORKS', ({ NetworkSettings }) => Object.keys(NetworkSettings.Networks).join(','), false),
    column('Mounts', 'MOUNTS', ({ Mounts }) => Mounts.map(({ Name, Source }) => Name || Source).join(','), false),
  ];
}

function describePorts(ports: readonly ApiContainerPort[]): string {
  const unpublished = ports.flatMap(({ PublicPort, PrivatePort, Type }) =>
    PublicPort === undefined ? `${PrivatePort}/${Type}` : [],
  );
  const published = ports.flatMap(({ IP, PublicPort, PrivatePort, Type }) =>
    PublicPort === undefined ? [] : { HostIP: IP, PublishedPort: PublicPort, TargetPort: PrivatePort, Protocol: Type },
  );
  return [...unpublished, foldPorts(published)].filter(Boolean).join(', ');
}
