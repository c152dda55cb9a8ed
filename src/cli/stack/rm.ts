import type { Command } from 'commander';
import type { Client } from '../../client/index.ts';
import { sleep } from '../../lib/clock.ts';
import { detailsOf } from '../../lib/errors.ts';
import { stackLabel } from '../../model/service-labels.ts';
import { isTerminal } from '../../model/task-state.ts';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { exitCodes } from '../failure.ts';
import { duration } from '../options.ts';
import { readTask } from '../read-task.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] STACK [STACK...]')
    .argument('<stacks...>')
    .option('-d, --detach', 'Do not wait for stack removal (default true)')
    .option('--timeout <duration>', 'Fail after waiting this long (default 10m, 0 = no limit)', duration)
    .option('--volumes', 'Remove the volumes of the stack, too, with their files on all nodes')
    .action(async (stacks: string[], options: Options) => {
      for (const stack of stacks) await removeStack(ctx, stack, options);
    });
}

interface Options {
  readonly detach?: boolean;
  readonly timeout?: number;
  readonly volumes?: boolean;
}

interface Removal {
  readonly kind: string;
  readonly name: string;
  remove(): Promise<void>;
}

async function removeStack(
  ctx: Context,
  stack: string,
  { detach, timeout = 600e9, volumes = false }: Options,
): Promise<void> {
  const client = await ctx.client();
  const removals = [...(await find(client, stack)), ...(volumes ? await findVolumes(client, stack) : [])];
  if (removals.length === 0) {
    ctx.stderr.write(`Nothing found in stack: ${stack}\n`);
    ctx.fail(1);
    return;
  }
  for (const { kind, name, remove } of removals) {
    ctx.stdout.write(`Removing ${kind} ${name}\n`);
    try {
      await (kind === 'network' || kind === 'volume' ? onceUnused(ctx, remove) : remove());
    } catch (error) {
      ctx.stderr.write(`Failed to remove ${kind} ${name}: ${describeError(error)}\n`);
      ctx.fail(1);
    }
  }
  if (detach === false) await untilGone(ctx, client, stack, timeout);
}

const unusedTriesMax = 60;
const unusedRetryMs = 500;

/** Networks and volumes stay until the last task of the removed services has stopped. */
async function onceUnused(ctx: Context, remove: () => Promise<void>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await remove();
    } catch (error) {
      if (detailsOf(error).code !== 'in_use_by_task' || attempt >= unusedTriesMax) throw error;
    }
    await sleep(ctx.clock, unusedRetryMs);
  }
}

async function find(client: Client, stack: string): Promise<Removal[]> {
  const filters = { label: [`${stackLabel}=${stack}`] };
  const [services, networks, secrets, configs] = await Promise.all([
    client.services.list(filters),
    client.networks.list(filters),
    client.secrets.list(filters),
    client.configs.list(filters),
  ]);
  const byName = (a: Removal, b: Removal) => (a.name < b.name ? -1 : 1);
  return [
    ...services
      .map(({ ID, Spec }): Removal => ({ kind: 'service', name: Spec.Name, remove: () => client.services.remove(ID) }))
      .sort(byName),
    ...secrets
      .map(({ ID, Spec }): Removal => ({ kind: 'secret', name: Spec.Name, remove: () => client.secrets.remove(ID) }))
      .sort(byName),
    ...configs
      .map(({ ID, Spec }): Removal => ({ kind: 'config', name: Spec.Name, remove: () => client.configs.remove(ID) }))
      .sort(byName),
    ...networks
      .map(({ Id, Name }): Removal => ({ kind: 'network', name: Name, remove: () => client.networks.remove(Id) }))
      .sort(byName),
  ];
}

async function findVolumes(client: Client, stack: string): Promise<Removal[]> {
  const { Volumes } = await client.volumes.list({ label: [`${stackLabel}=${stack}`] });
  return (Volumes ?? []).map(({ Name: name }) => ({
    kind: 'volume',
    name,
    remove: () => client.volumes.remove(name, {}),
  }));
}

const pollMs = 200;

/** Waits until no task of the stack runs any more; Ctrl-C stops the waiting, not the removal. */
async function untilGone(ctx: Context, client: Client, stack: string, timeout: number): Promise<void> {
  const start = ctx.clock.monotonic();
  const interrupt = new AbortController();
  const cancelInterrupt = ctx.onInterrupt(() => interrupt.abort());
  try {
    while (await runs(client, stack)) {
      if (timeout > 0 && ctx.clock.monotonic() - start >= timeout / 1e6) {
        ctx.stderr.write(
          `Error: tasks of ${stack} have not stopped within the timeout: see whether "tscluster node ls" shows a node that is down\n`,
        );
        return ctx.fail(exitCodes.failure);
      }
      await sleep(ctx.clock, pollMs, interrupt.signal);
    }
  } catch (error) {
    if (!interrupt.signal.aborted) throw error;
    ctx.fail(exitCodes.interrupted);
  } finally {
    cancelInterrupt();
  }
}

async function runs(client: Client, stack: string): Promise<boolean> {
  const tasks = await client.tasks.list({ label: [`${stackLabel}=${stack}`] });
  return tasks.some((task) => !isTerminal(readTask(task).status.state));
}
