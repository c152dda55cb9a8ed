/**
 * Judges the present deploy of each stack, and stores that it has worked or failed. The tasks that
 * show it may be gone by the time of a rollback, and no client need be waiting.
 */

import type { DeployOutcome } from '../../model/releases/deploy-record.ts';
import { findDeploy, getWriteTime } from '../../model/releases/deploys.ts';
import { stackLabel } from '../../model/services/labels.ts';
import type { ChangeEvent } from '../../model/view.ts';
import { readStack, type Stack, withOutcome } from '../../tasks/releases/stack-return.ts';
import { hasServed } from '../../tasks/releases/trial.ts';
import { isRunningOn } from '../../tasks/task.ts';
import { CommitLoop, type Step } from '../store/commit-loop.ts';
import type { LeaderLoop, Transaction } from '../store/port.ts';
import { writeHistory } from '../writes/deploys.ts';
import type { OrchestratorOptions } from './options.ts';

/** The end of a monitor period makes no event, so an open deploy is judged this often. */
const pollMs = 1_000;
/** Changes are collected for this long for each service, so a large stack is judged less often. */
const delayMsPerService = 1;

export function createDeploysLoop(options: OrchestratorOptions): LeaderLoop {
  const { store, clock } = options;
  const due = new Set<string>();
  /** The stacks whose present deploy has not worked so far, with their numbers of services. */
  const open = new Map<string, number>();
  /** The stacks that have changed since they were last judged. */
  const changed = new Set<string>();

  function* judgeDue(): Generator<Step<string>, void> {
    for (const name of [...due]) {
      for (const set of [due, changed, open]) set.delete(name);
      const stack = readStack(store.view, name, clock.now());
      if (stack === undefined || !isOpen(stack)) continue;
      loop.spend(stack.services.length);
      open.set(name, stack.services.length);
      const judged = withOutcome(stack);
      alarms.set(name, isOpen(judged) && mayProgress(judged) ? clock.now() + pollMs : undefined);
      yield isNews(stack, judged) ? [name] : undefined;
    }
  }

  function note({ table, before, after }: ChangeEvent): void {
    if (table !== 'service' && table !== 'task') return;
    const labels = table === 'service' ? (after ?? before)?.spec.Labels : (after ?? before)?.serviceLabels;
    const name = labels?.[stackLabel];
    if (name === undefined || changed.has(name)) return;
    if (!open.has(name) && (table !== 'service' || after?.stackHistory === before?.stackHistory)) return;
    changed.add(name);
    alarms.set(name, clock.now() + (open.get(name) ?? 0) * delayMsPerService);
  }

  const loop: CommitLoop = new CommitLoop({
    ...options,
    name: 'deploys',
    doing: 'judging deploys',
    record: (events) => {
      events.forEach(note);
      return false;
    },
    *markAll() {
      for (const { spec, stackHistory } of [...store.view.list('service')]) {
        if (stackHistory !== undefined) due.add(spec.Labels[stackLabel] ?? '');
        yield;
      }
    },
    run: () => loop.work(judgeDue(), { write: keepOutcome, again: (name) => due.add(name) }),
  });
  const alarms = loop.alarms((name) => due.add(name));
  return loop;
}

function getOutcome({ history }: Stack): DeployOutcome | undefined {
  return findDeploy(history, history.present)?.outcome;
}

function isOpen(stack: Stack): boolean {
  return stack.history.returningTo === undefined && getOutcome(stack)?.state !== 'worked';
}

/**
 * Whether time alone may change the outcome. That takes a service whose deadline lies ahead, or a
 * task that runs, and is still judged.
 */
function mayProgress(stack: Stack): boolean {
  const { view, now, services } = stack;
  if (getOutcome(stack)?.isOpen) return true;
  const hasFailed = getOutcome(stack)?.state === 'failed';
  return services.some(({ id, spec }) =>
    [...view.tasksOfService(id)].some(
      (task) => isRunningOn(task, view.get('node', task.nodeId)) && !(hasFailed && hasServed(task, spec, now)),
    ),
  );
}

/** Whether the new outcome is worth a write. The progress of an unfinished deploy is not. */
function isNews(stored: Stack, judged: Stack): boolean {
  const outcome = getOutcome(judged);
  return outcome?.state !== 'unfinished' && JSON.stringify(outcome) !== JSON.stringify(getOutcome(stored));
}

function keepOutcome(tx: Transaction, name: string): void {
  const stack = readStack(tx, name, tx.now);
  const keeper = stack?.services.find(({ stackHistory }) => stackHistory !== undefined);
  if (stack === undefined || keeper === undefined) return;
  writeHistory(tx, name, { ...withOutcome(stack).history, judged: { at: tx.now, writtenAt: getWriteTime(keeper) } });
}
