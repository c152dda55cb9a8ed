/** Tells a waiting user of new tasks whose port stays closed. */
import type { ApiTask } from '../../../client/index.ts';
import { inParts } from '../../../client/request.ts';
import { printable } from '../../../lib/text.ts';
import { routesOf } from '../../../model/routes/routing.ts';
import { describeClosedPort } from '../../../tasks/closed-port.ts';
import { parseSlot } from '../../../tasks/name.ts';
import type { Context } from '../../context.ts';

/** How long a port must be closed before the user is told. Most programs listen sooner. */
const listenMs = 10_000;
/**
 * How long a closed port is explained by a program that may still be starting. A program that waits
 * for its database mostly listens or gives up sooner.
 */
const startMs = 60_000;

export class ClosedPorts {
  /** By task: since when it runs with a closed port. */
  readonly #since = new Map<string, number>();
  /**
   * The tasks and causes that have been reported. A task is reported again with a new cause, since
   * a program may later begin to listen in the wrong place.
   */
  readonly #said = new Set<string>();

  /** Returns the lines that are due and new. `subject` is what waits for these tasks. */
  note(subject: string, tasks: readonly ApiTask[], now: number): readonly string[] {
    const news = tasks.flatMap(({ ID, DesiredState, Status: { ClosedPorts: ports, ClosedCauses, MayBeStarting } }) => {
      if (ports === undefined || DesiredState !== 'running') return [];
      const since = this.#since.getOrInsertComputed(ID, () => now);
      const causes =
        MayBeStarting && now - since < startMs
          ? ports.map((port) => `port ${port} is closed: the program may still be starting`)
          : (ClosedCauses ?? ports.map((port) => describeClosedPort(port)));
      const key = [ID, ...causes].join();
      if (now - since < listenMs || this.#said.has(key)) return [];
      this.#said.add(key);
      return causes.map((cause) => `${subject} waits for a new task whose ${cause}`);
    });
    return [...new Set(news)];
  }
}

/** Returns the lines for slots that move to another node, which are named like `web.1`. */
export async function noteMovingSlots(
  ctx: Context,
  closed: ClosedPorts,
  slots: readonly string[],
): Promise<readonly string[]> {
  if (slots.length === 0) return [];
  const client = await ctx.client();
  const names = new Set(slots.map((slot) => parseSlot(slot).service));
  // This is only a hint, so a failure to get it must not end the wait.
  const listed = await inParts(names, (name) => client.services.list({ name })).catch(() => []);
  const services = listed.filter(({ Spec }) => names.has(Spec.Name) && routesOf(Spec).length > 0);
  if (services.length === 0) return [];
  const tasks = await client.tasks.list({ service: services.map(({ ID }) => ID) }).catch(() => []);
  return tasks.flatMap((task) => {
    const slot = `${services.find(({ ID }) => ID === task.ServiceID)?.Spec.Name}.${task.Slot}`;
    return slots.includes(slot) ? closed.note(slot, [task], ctx.clock.monotonic()).map(printable) : [];
  });
}
