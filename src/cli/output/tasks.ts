/** The task tables of `service ps`, `node ps` and `stack ps`. */

import type { ApiNode, ApiService, ApiTask } from '../../client/index.ts';
import { inParts } from '../../client/request.ts';
import { capitalize, printableLines } from '../../lib/text.ts';
import { isServer } from '../../model/routes/routing.ts';
import { isJobSpec } from '../../model/services/job.ts';
import { imageWithoutDigest } from '../../model/values/image-reference.ts';
import { leadWithCause } from '../../presentation/exit-text.ts';
import { portText } from '../../presentation/ports.ts';
import { displayName, taskName } from '../../tasks/name.ts';
import { isOnNode } from '../../tasks/task.ts';
import type { Context } from '../context.ts';
import { readTask } from '../read-task.ts';
import { listNodesOf } from '../service/wait/read-services.ts';
import { outputLines } from './explain.ts';
import { getWidth } from './screen.ts';
import { type Column, printList } from './table.ts';
import { naturally, shortId } from './text.ts';
import { ago } from './time.ts';
import { printProblems } from './warnings.ts';

export interface TaskListOptions {
  readonly format?: string;
  readonly quiet?: true;
  readonly trunc: boolean;
  readonly resolve: boolean;
}

interface Row {
  readonly task: ApiTask;
  /** `web.3`. */
  readonly name: string;
  /** `web.3.ID`. */
  readonly fullName: string;
  readonly node: string;
  readonly history: boolean;
  /** The task's node is down, so the task's state is only the last one that was reported. */
  readonly isUnknown: boolean;
}

const errorWidth = 30;
/** For how many slots `--no-trunc` shows the last failure or the failing health check. */
const failuresMax = 10;

/** What tasks refer to by id. */
interface Referents {
  readonly services: readonly ApiService[];
  readonly nodes: readonly ApiNode[];
}

/**
 * Prints the table of tasks. `known` has the services and nodes, if the caller has fetched them
 * already.
 */
export async function printTasks(
  ctx: Context,
  tasks: readonly ApiTask[],
  options: TaskListOptions & { readonly fullIds?: boolean },
  known?: Referents,
): Promise<void> {
  const referents = options.resolve ? (known ?? (await fetchReferents(ctx, tasks))) : { services: [], nodes: [] };
  const rows = rowsOf(tasks, referents);
  if (options.quiet === true) {
    for (const { task } of rows) {
      ctx.stdout.write(`${options.trunc && options.fullIds !== true ? shortId(task.ID) : task.ID}\n`);
    }
    return;
  }
  printList(ctx, columns(ctx, options), rows, {
    format: options.format,
    spare: options.trunc ? ['ID', 'IMAGE'] : [],
  });
  if (options.format !== undefined) return;
  if (!options.trunc) await printFailures(ctx, rows, referents);
  printProblems(ctx, (known ?? referents).services);
}

/**
 * Prints the last output of failed tasks and failing health checks. The text goes to standard
 * error, so that scripts read Docker's table and nothing else.
 */
async function printFailures(ctx: Context, rows: readonly Row[], { services }: Referents): Promise<void> {
  const client = await ctx.client();
  const serverIds = new Set(services.filter(({ Spec }) => isServer(Spec) && !isJobSpec(Spec)).map(({ ID }) => ID));
  const failed = rows.filter(({ task: { Status, ServiceID } }) =>
    Status.State === 'complete' ? serverIds.has(ServiceID) : ['failed', 'starting'].includes(Status.State),
  );
  const newest = failed.filter(
    ({ name }, at) => failed[at - 1]?.name !== name || failed[at - 1]?.task.Status.State === 'starting',
  );
  for (const { task, fullName } of newest.slice(0, failuresMax)) {
    const whole = await client.tasks.inspect(task.ID).catch(() => task); // the history may have dropped it since
    const lines = outputLines(whole.Status.Output);
    if (lines.length > 0)
      ctx.stderr.write(printableLines(`\n${fullName}: ${task.Status.Err ?? task.Status.State}\n${lines.join('\n')}\n`));
  }
}

async function fetchReferents(ctx: Context, tasks: readonly ApiTask[]): Promise<Referents> {
  const client = await ctx.client();
  const ids = tasks.map(({ ServiceID }) => ServiceID);
  const [services, nodes] = await Promise.all([
    inParts(ids, (id) => client.services.list({ id }, { status: true })),
    listNodesOf(client, tasks),
  ]);
  return { services, nodes };
}

/** Builds the sorted rows of the tasks. Removed services and nodes are shown by id. */
function rowsOf(tasks: readonly ApiTask[], { services, nodes }: Referents): Row[] {
  const names = new Map([
    ...services.map((service) => [service.ID, service.Spec.Name] as const),
    ...nodes.map((node) => [node.ID, nodeName(node)] as const),
  ]);
  const nameOf = (id = '') => names.get(id) ?? id;
  const down = new Set(nodes.filter(({ Status }) => Status.State === 'down').map(({ ID }) => ID));
  const named = tasks.map((task) => {
    const facts = { ...readTask(task), id: task.ID, serviceName: nameOf(task.ServiceID) };
    const isUnknown = down.has(facts.nodeId) && isOnNode(facts);
    return {
      task,
      name: displayName(facts, undefined),
      fullName: taskName(facts),
      node: nameOf(task.NodeID),
      isUnknown,
    };
  });
  // After a rollback, the task that serves can be older than the one that failed. It is no history.
  const rank = ({ DesiredState }: ApiTask) => (['shutdown', 'remove'].includes(DesiredState) ? 1 : 0);
  named.sort(
    (a, b) =>
      naturally(a.name, b.name) || rank(a.task) - rank(b.task) || (a.task.CreatedAt < b.task.CreatedAt ? 1 : -1),
  );
  return named.map((row, index) => ({ ...row, history: index > 0 && named[index - 1]?.name === row.name }));
}

export function nodeName(node: { Spec: { Name?: string }; Description: { Hostname?: string }; ID: string }): string {
  return node.Spec.Name || node.Description.Hostname || node.ID;
}

function columns(ctx: Context, options: TaskListOptions): Column<Row>[] {
  const column = (field: string, header: string, value: (row: Row) => unknown): Column<Row> => ({
    field,
    header,
    shown: true,
    value,
  });
  // Scripts get Docker's text.
  const isForPeople = options.trunc && options.format === undefined && getWidth(ctx.stdout) !== undefined;
  const readError = ({
    task: {
      Status: { Err = '' },
    },
  }: Row): string => (isForPeople ? leadWithCause(Err) : Err);
  return [
    column('ID', 'ID', ({ task }) => (options.trunc ? shortId(task.ID) : task.ID)),
    column('Name', 'NAME', (row) => taskLabel(row, options)),
    column('Image', 'IMAGE', ({ task }) => imageText(task, options)),
    column('Node', 'NODE', ({ node }) => node),
    column('DesiredState', 'DESIRED STATE', ({ task }) => capitalize(task.DesiredState)),
    {
      ...column('CurrentState', 'CURRENT STATE', ({ task }) =>
        `${capitalize(task.Status.State)} ${ago(task.Status.Timestamp, ctx.clock.now())}`.trim(),
      ),
      // The error that says that the node is down may stand below the row in a narrow table.
      narrow: ({ isUnknown }) => (isUnknown ? 'Unknown' : undefined),
    },
    {
      ...column('Error', 'ERROR', (row) => errorText(readError(row), options)),
      uncut: (row) => errorText(readError(row), { ...options, trunc: false }),
    },
    column('Ports', 'PORTS', ({ task }) => (task.Status.PortStatus?.Ports ?? []).map(portText).join(',')),
  ];
}

function taskLabel({ name, fullName, history }: Row, options: TaskListOptions): string {
  const shown = options.trunc ? name : fullName;
  return history && options.format === undefined ? ` \\_ ${shown}` : shown;
}

function imageText(task: ApiTask, options: TaskListOptions): string {
  const image = task.Spec.ContainerSpec?.Image ?? '';
  return options.trunc ? imageWithoutDigest(image) : image;
}

function errorText(error: string, options: TaskListOptions): string {
  if (error === '') return '';
  const quoted = [...error];
  const cut = options.trunc && quoted.length > errorWidth ? `${quoted.slice(0, errorWidth - 1).join('')}…` : error;
  return `"${cut}"`;
}
