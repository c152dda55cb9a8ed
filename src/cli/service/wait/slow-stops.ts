/** Tells the user which tasks a command waits for while they use their time for stopping. */

import type { ApiService, ApiTask } from '../../../client/index.ts';
import { inParts } from '../../../client/request.ts';
import { listed } from '../../../lib/listed.ts';
import { printable } from '../../../lib/text.ts';
import { defaultStopGrace, stopGraceMs } from '../../../model/defaults.ts';
import { isTerminal, TaskState } from '../../../model/task-state.ts';
import { formatDuration } from '../../../model/values/duration.ts';
import { displayName } from '../../../tasks/name.ts';
import { getStopLimitMs } from '../../../tasks/stopping.ts';
import { isWanted } from '../../../tasks/task.ts';
import type { Context } from '../../context.ts';
import { shortId } from '../../output/text.ts';
import { readTask } from '../../read-task.ts';
import type { Reading } from './read-services.ts';

/** Many programs ignore their stop signal, so a stop within the default period is no news. */
const usualStopMs = 15_000;
const quickStopMs = 2_000;
const namesMax = 3;

export interface StopReport {
  /** A task is still within its time, so the command's own deadline does not run. */
  readonly isGranted: boolean;
  /** The lines that are due, and have not been printed before. */
  readonly lines: readonly string[];
}

export class SlowStops {
  readonly #ctx: Context;
  /** By task: when it was first seen stopping. Monotonic. */
  readonly #since = new Map<string, number>();
  readonly #said = new Set<string>();
  /**
   * The tasks whose stop is awaited, by id. Undefined: the task is gone, or hidden from this user.
   */
  readonly #awaited = new Map<string, ApiTask | undefined>();
  /** By slot: the id of the first task that was seen to have turned unhealthy. */
  readonly #firstUnhealthy = new Map<string, string>();
  readonly #services: Map<string, ApiService | undefined>;

  /** `removed`: services that cannot be looked up any more. */
  constructor(ctx: Context, removed: readonly ApiService[] = []) {
    this.#ctx = ctx;
    this.#services = new Map(removed.map((service) => [service.ID, service]));
  }

  /** Takes in one look, and reads in one request the tasks whose stop its services now await. */
  async readAwaited(readings: readonly Reading[]): Promise<void> {
    for (const { service } of readings) this.#services.set(service.ID, service);
    const ids = readings.flatMap(({ tasks }) => listAwaitedIds(tasks)).filter((id) => !this.#awaited.has(id));
    const client = await this.#ctx.client();
    const found = await inParts(ids, (id) => client.tasks.list({ id })).catch(() => []);
    for (const id of ids) this.#awaited.set(id, undefined);
    for (const task of found) this.#awaited.set(task.ID, task);
  }

  /**
   * Reports on the stops that keep these tasks from starting, or from being restarted. The leader
   * bounds the first kind of wait. Call `readAwaited` first.
   */
  async reportAwaited(tasks: readonly ApiTask[]): Promise<StopReport> {
    const ids = listAwaitedIds(tasks);
    const { lines } = await this.report(ids.flatMap((id) => this.#awaited.get(id) ?? []));
    const hidden = ids.filter((id) => this.#awaited.get(id) === undefined && this.#takeIfDue(id, usualStopMs));
    const unhealthy = await this.report(tasks.filter((task) => this.#isFirstUnhealthy(task)));
    return {
      isGranted: ids.length > 0 || unhealthy.isGranted,
      lines: [...lines, ...unhealthy.lines, ...hidden.map((id) => `waiting for task ${shortId(id)} to stop`)],
    };
  }

  /** Reports on those of the tasks that are stopping. */
  async report(tasks: readonly ApiTask[]): Promise<StopReport> {
    const stopping = tasks.filter(isStopping);
    const due = stopping.filter(({ ID, Spec }) =>
      this.#takeIfDue(ID, stopGraceMs(Spec) * 1e6 > defaultStopGrace ? quickStopMs : usualStopMs),
    );
    const lines: string[] = [];
    for (const [id, own] of Map.groupBy(due, ({ ServiceID }) => ServiceID))
      lines.push(describeStops(own, await this.#findService(id)));
    const isGranted = stopping.some(({ ID, Spec: spec, ServiceID }) => {
      const serviceLabels = this.#services.get(ServiceID)?.Spec.Labels ?? {};
      return this.#measureMs(ID) < getStopLimitMs({ spec, serviceLabels });
    });
    return { isGranted, lines };
  }

  /**
   * Whether the task is the first of its slot to have turned unhealthy. Only the first counts, or a
   * release that keeps turning unhealthy would never fail.
   */
  #isFirstUnhealthy(task: ApiTask): boolean {
    if (!hasTurnedUnhealthy(task)) return false;
    const slot = `${task.ServiceID}.${task.Slot ?? task.NodeID}`;
    if (!this.#firstUnhealthy.has(slot)) this.#firstUnhealthy.set(slot, task.ID);
    return this.#firstUnhealthy.get(slot) === task.ID;
  }

  #measureMs(taskId: string): number {
    const now = this.#ctx.clock.monotonic();
    const since = this.#since.getOrInsertComputed(taskId, () => now);
    return now - since;
  }

  /** Returns true once for each task, when it has been stopping for `quietMs`. */
  #takeIfDue(taskId: string, quietMs: number): boolean {
    if (this.#measureMs(taskId) < quietMs || this.#said.has(taskId)) return false;
    this.#said.add(taskId);
    return true;
  }

  async #findService(id: string): Promise<ApiService | undefined> {
    const { services } = await this.#ctx.client();
    const service = this.#services.get(id) ?? (await services.inspect(id).catch(() => undefined));
    this.#services.set(id, service);
    return service;
  }
}

function listAwaitedIds(tasks: readonly ApiTask[]): readonly string[] {
  return [...new Set(tasks.flatMap(({ Status }) => Status.WaitsForStop ?? []))].slice(0, namesMax);
}

function hasTurnedUnhealthy({ Status }: ApiTask): boolean {
  return Status.State === 'running' && Status.Unhealthy === true;
}

/** Whether the task was asked to stop or has turned unhealthy, and its container has yet to end. */
export function isStopping(task: ApiTask): boolean {
  if (hasTurnedUnhealthy(task)) return true;
  const facts = readTask(task);
  return !isWanted(facts) && facts.status.state >= TaskState.starting && !isTerminal(facts.status.state);
}

function describeStops(tasks: readonly ApiTask[], service: ApiService | undefined): string {
  const names = tasks.slice(0, namesMax).map((task) => {
    const id = `task ${shortId(task.ID)}`;
    return service === undefined
      ? id
      : `${displayName({ ...readTask(task), serviceName: service.Spec.Name }, undefined)} (${id})`;
  });
  const more = tasks.length > namesMax ? [`${tasks.length - namesMax} more`] : [];
  const graceMs = tasks.reduce((most, { Spec }) => Math.max(most, stopGraceMs(Spec)), 0);
  return printable(
    `waiting for ${listed([...names, ...more])} to stop; the stop grace period is ${formatDuration(graceMs * 1e6)}`,
  );
}
