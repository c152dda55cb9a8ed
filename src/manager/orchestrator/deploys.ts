/**
 * Judges the present deploy of each stack, and stores that it has worked or failed. The tasks that
 * show it may be gone by the time of a rollback, and no client need be waiting.
 */

import { abortable } from '../../lib/abortable.ts';
import type { DeployOutcome, DeployRecord } from '../../model/releases/deploy-record.ts';
import { findDeploy, getWriteTime } from '../../model/releases/deploys.ts';
import { stackLabel } from '../../model/services/labels.ts';
import type { ChangeEvent } from '../../model/view.ts';
import { readStack, type Stack, withOutcome } from '../../releases/rollback/stack-return.ts';
import { hasServed } from '../../releases/trial.ts';
import {
  isHandingOver,
  listUnchangedRoutes,
  listUnreached,
  noteUnreached,
  noteUnreachedBefore,
} from '../../releases/unreached-routes.ts';
import { isRunningOn } from '../../tasks/task.ts';
import type { Alarms } from '../store/alarms.ts';
import { CommitLoop, type Step } from '../store/commit-loop.ts';
import type { Transaction } from '../store/port.ts';
import { writeHistory } from '../writes/deploys.ts';
import type { DeploysOptions } from './options.ts';

/** The end of a monitor period makes no event, so an open deploy is judged this often. */
const pollMs = 1_000;
/** Changes are collected for this long for each service, so a large stack is judged less often. */
const delayMsPerService = 1;
/** How often the proxies are asked again for a deploy that has failed. It may still recover. */
const failedPollMs = 10_000;

/** A stack whose outcome is to be stored. */
interface Item {
  readonly name: string;
  /** Absent: the proxies were not asked. */
  readonly answer?: ProxyAnswer;
}

interface ProxyAnswer {
  /** The number of the deploy for which they were asked. */
  readonly deploy: number;
  /** The addresses of the routes of which a proxy reaches no task. */
  readonly addresses: ReadonlySet<string>;
  /** This leader had not asked for that deploy before. */
  readonly isFirst: boolean;
}

/** Returns the proxies' answer for a deploy. Undefined: the stack is judged later. */
type Ask = (name: string, deploy: DeployRecord) => ProxyAnswer | undefined;

export class DeploysLoop extends CommitLoop {
  readonly #options: DeploysOptions;
  readonly #alarms: Alarms;
  readonly #stopped = new AbortController();
  readonly #due = new Set<string>();
  /** The stacks whose present deploy has not worked so far, with their numbers of services. */
  readonly #open = new Map<string, number>();
  /** The stacks that have changed since they were last judged. */
  readonly #changed = new Set<string>();
  /** By the name of an open stack: the deploy for which the proxies were last asked. */
  readonly #asked = new Map<string, number>();

  constructor(options: DeploysOptions) {
    super({
      ...options,
      name: 'deploys',
      doing: 'judging deploys',
      record: (events) => {
        for (const event of events) this.#note(event);
        return false;
      },
      markAll: () => this.#markAll(),
      run: () => this.#run(),
    });
    this.#options = options;
    this.#alarms = this.alarms((name) => this.#due.add(name));
  }

  override stop(): Promise<void> {
    this.#stopped.abort();
    return super.stop();
  }

  *#markAll(): Generator<undefined, void> {
    for (const { spec, stackHistory } of [...this.#options.store.view.list('service')]) {
      if (stackHistory !== undefined) this.#due.add(spec.Labels[stackLabel] ?? '');
      yield;
    }
  }

  #note({ table, before, after }: ChangeEvent): void {
    if (table !== 'service' && table !== 'task') return;
    const labels = table === 'service' ? (after ?? before)?.spec.Labels : (after ?? before)?.serviceLabels;
    const name = labels?.[stackLabel];
    if (name === undefined || this.#changed.has(name)) return;
    if (!this.#open.has(name) && (table !== 'service' || after?.stackHistory === before?.stackHistory)) return;
    this.#changed.add(name);
    this.#alarms.set(name, this.#options.clock.now() + (this.#open.get(name) ?? 0) * delayMsPerService);
  }

  /** Judges the due stacks, and those that need the proxies' answer once more with it. */
  async #run(): Promise<void> {
    const { clock, findUnreachedRoutes } = this.#options;
    const writer = { write: keepOutcome, again: ({ name }: Item) => this.#due.add(name) };
    const asking = new Map<string, number>();
    const postpone: Ask = (name, { number }) => void asking.set(name, number);
    await this.work(this.#listOutcomeSteps([...this.#due], postpone), writer);
    if (asking.size === 0 || this.isStopped) return;
    const addresses = await abortable(findUnreachedRoutes(), this.#stopped.signal);
    const answer: Ask = (name, { number }) => {
      if (asking.get(name) !== number) return void this.#alarms.set(name, clock.now());
      const isFirst = this.#asked.get(name) !== number;
      this.#asked.set(name, number);
      return { deploy: number, addresses, isFirst };
    };
    await this.work(this.#listOutcomeSteps([...asking.keys()], answer), writer);
  }

  *#listOutcomeSteps(names: readonly string[], ask: Ask): Generator<Step<Item>, void> {
    const { store, clock } = this.#options;
    for (const name of names) {
      for (const set of [this.#due, this.#changed, this.#open]) set.delete(name);
      const stack = readStack(store.view, name, clock.now());
      const deploy = stack && getPresent(stack);
      if (stack === undefined || deploy === undefined || !isOpen(stack)) {
        this.#asked.delete(name);
        continue;
      }
      this.spend(stack.services.length);
      this.#open.set(name, stack.services.length);
      const unasked = withOutcome(stack);
      const mustAsk = needsAnswer(unasked) || (this.#asked.get(name) !== deploy.number && hasUnchangedRoutes(stack));
      const answer = mustAsk ? ask(name, deploy) : undefined;
      if (mustAsk && answer === undefined) {
        yield;
        continue;
      }
      const judged = answer === undefined ? unasked : withProxyAnswer(stack, answer);
      const waitMs = getPollMs(judged);
      this.#alarms.set(name, waitMs && clock.now() + waitMs);
      yield isNews(stack, judged) ? [{ name, ...(answer && { answer }) }] : undefined;
    }
  }
}

function getPresent({ history }: Stack): DeployRecord | undefined {
  return findDeploy(history, history.present);
}

function getOutcome(stack: Stack): DeployOutcome | undefined {
  return getPresent(stack)?.outcome;
}

function hasUnchangedRoutes(stack: Stack): boolean {
  const deploy = getPresent(stack);
  return deploy !== undefined && stack.services.some((one) => listUnchangedRoutes(stack.view, one, deploy).length > 0);
}

/** Whether the outcome of a judged stack depends on what the proxies say now. */
function needsAnswer(judged: Stack): boolean {
  const { view, now, services } = judged;
  const deploy = getPresent(judged);
  if (deploy === undefined) return false;
  if (deploy.unreached !== undefined || services.some((one) => isHandingOver(view, one, deploy, now))) return true;
  return deploy.outcome?.state === 'worked' && hasUnchangedRoutes(judged);
}

/** Judges the stack's present deploy with the proxies' answer. */
function withProxyAnswer(stack: Stack, { addresses, isFirst }: ProxyAnswer): Stack {
  const { view, now, services, history } = stack;
  const change = (from: Stack, note: (deploy: DeployRecord, names: readonly string[]) => DeployRecord): Stack => {
    const deploys = from.history.deploys.map((one) =>
      one.number === history.present ? note(one, listUnreached(view, services, one, addresses)) : one,
    );
    return { ...from, history: { ...history, deploys } };
  };
  const isNoted = getPresent(stack)?.unreached !== undefined;
  const begun = isFirst && !isNoted ? change(stack, noteUnreachedBefore) : stack;
  const judged = withOutcome(begun);
  return needsAnswer(judged) ? withOutcome(change(begun, (one, names) => noteUnreached(one, names, now))) : judged;
}

function getPollMs(judged: Stack): number | undefined {
  if (!isOpen(judged)) return undefined;
  if (mayProgress(judged)) return pollMs;
  return getPresent(judged)?.unreached === undefined ? undefined : failedPollMs;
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
  const describe = (stack: Stack): string => {
    const { outcome, unreached, closedBefore } = getPresent(stack) ?? {};
    return JSON.stringify([getOutcome(judged)?.state !== 'unfinished' && outcome, unreached, closedBefore]);
  };
  return describe(stored) !== describe(judged);
}

function keepOutcome(tx: Transaction, { name, answer }: Item): void {
  const stack = readStack(tx, name, tx.now);
  const holder = stack?.services.find(({ stackHistory }) => stackHistory !== undefined);
  if (stack === undefined || holder === undefined) return;
  const hasAnswer = answer?.deploy === stack.history.present && isOpen(stack);
  const judged = hasAnswer ? withProxyAnswer(stack, answer) : withOutcome(stack);
  // The stack has changed since it was judged, so the loop comes back to it.
  if (!hasAnswer && needsAnswer(judged)) return;
  writeHistory(tx, name, { ...judged.history, judged: { at: tx.now, writtenAt: getWriteTime(holder) } });
}
