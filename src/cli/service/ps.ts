import type { Command } from 'commander';
import type { ApiService, Client, Filters } from '../../client/index.ts';
import type { Context } from '../context.ts';
import { resolveNode } from '../node/self.ts';
import { collectFilter, formatHelp } from '../options.ts';
import { printRuns } from '../output/runs.ts';
import { printTasks, type TaskListOptions } from '../output/tasks.ts';
import { nameHint } from './name-hint.ts';

interface Options extends TaskListOptions {
  readonly filter?: Filters;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] SERVICE [SERVICE...]')
    .argument('<services...>')
    .option('-f, --filter <filter>', 'Filter output: desired-state, id, name, node', collectFilter)
    .option('--format <format>', formatHelp)
    .option('--no-resolve', 'Do not map IDs to names')
    .option('--no-trunc', 'Do not truncate output')
    .option('-q, --quiet', 'Only display task IDs')
    .action((services: string[], options: Options) => listTasks(ctx, services, options));
}

async function listTasks(ctx: Context, names: readonly string[], options: Options): Promise<void> {
  const client = await ctx.client();
  const { services, missing } = await findServices(client, names);
  if (services.length > 0) {
    const filters = await taskFilters(client, options.filter ?? {});
    const service = services.map(({ ID }) => ID);
    const [tasks, nodes] = await Promise.all([client.tasks.list({ ...filters, service }), client.nodes.list()]);
    await printTasks(ctx, tasks, { ...options, fullIds: true }, { services, nodes });
    if (options.quiet !== true && options.format === undefined) {
      for (const one of services) printRuns(ctx, one, tasks);
    }
  }
  for (const name of missing) ctx.stderr.write(`no such service: ${name}${await nameHint(client, name)}\n`);
  if (missing.length > 0) ctx.fail(1);
}

/**
 * Finds the service for each of `names`: by its full id first, then by its name, then by an id
 * prefix that fits only one service.
 */
async function findServices(
  client: Client,
  names: readonly string[],
): Promise<{ services: ApiService[]; missing: string[] }> {
  const [byId, byName] = await Promise.all([
    client.services.list({ id: [...names] }, { status: true }),
    client.services.list({ name: [...names] }, { status: true }),
  ]);
  const services: ApiService[] = [];
  const missing: string[] = [];
  for (const name of names) {
    const exact = byId.find((service) => service.ID === name) ?? byName.find((service) => service.Spec.Name === name);
    const prefixed = byId.filter((service) => service.ID.startsWith(name));
    const found = exact ?? (prefixed.length === 1 ? prefixed[0] : undefined);
    if (found === undefined) missing.push(name);
    else services.push(found);
  }
  return { services, missing };
}

async function taskFilters(client: Client, filters: Filters): Promise<Filters> {
  const nodes = filters['node'];
  if (nodes === undefined) return filters;
  return { ...filters, node: await Promise.all(nodes.map((name) => resolveNode(client, name))) };
}
