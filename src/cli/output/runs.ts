/** The last runs of scheduled jobs, below the tasks in `service ps`. */
import type { ApiService } from '../../client/index.ts';
import { minuteText, printable } from '../../lib/text.ts';
import type { ApiTask } from '../../model/messages/api-types.ts';
import type { ApiRun } from '../../model/messages/schedule.ts';
import { runTexts } from '../../presentation/schedule.ts';
import type { Context } from '../context.ts';
import { printTable } from './table.ts';
import { shortId } from './text.ts';
import { ago } from './time.ts';

const headers = ['RUN', 'DUE', 'STARTED', 'DURATION', 'EXIT CODE', 'LAST TASK', 'OUTCOME'];

export function printRuns(ctx: Context, { ID, Spec, Schedule }: ApiService, tasks: readonly ApiTask[]): void {
  if (Schedule === undefined) return;
  const { Next, Runs } = Schedule;
  const next = Next === undefined ? 'none, it is stopped' : minuteText(Date.parse(Next));
  ctx.stdout.write(`\nNext run of ${Spec.Name}: ${next}\n`);
  const own = tasks.filter(({ ServiceID }) => ServiceID === ID);
  const rows = Runs.map((run) => cellsOf(run, tasksOfRun(own, run).at(-1), ctx.clock.now()));
  if (rows.length > 0) printTable(ctx, [headers, ...rows]);
}

/** Lists the tasks of one run, oldest first. `tasks` are the tasks of the job. */
export function tasksOfRun(tasks: readonly ApiTask[], { Iteration }: Pick<ApiRun, 'Iteration'>): readonly ApiTask[] {
  return tasks
    .filter(({ JobIteration }) => JobIteration?.Index === Iteration)
    .sort((a, b) => Date.parse(a.CreatedAt) - Date.parse(b.CreatedAt));
}

function cellsOf(run: ApiRun, task: ApiTask | undefined, now: number): string[] {
  const { due, duration, outcome } = runTexts(run, now);
  return [
    String(run.Iteration),
    due,
    ago(run.StartedAt, now),
    duration,
    String(run.ExitCode ?? ''),
    shortId(task?.ID ?? ''),
    printable(outcome),
  ];
}
