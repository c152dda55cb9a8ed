/** Decides whether a new service has failed for a reason that no retry mends. No I/O. */

import type { ApiService, ApiTask } from '../../../client/index.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import type { Lack } from '../../../model/task.ts';
import { isTerminal, TaskState } from '../../../model/task-state.ts';
import { imageWithoutDigest } from '../../../model/values/image-reference.ts';
import { readTask } from '../../read-task.ts';

/**
 * How long a failure must last before it counts. An image may be on its way, pushed beside the
 * command.
 */
const patienceMs = 30_000;

const causes: Readonly<Record<Lack, (image: string) => string>> = {
  image: (image) => `the registry says that the image ${image} is missing or denied`,
  program: (image) => `the image ${image} lacks the program to run`,
  user: (image) => `the image ${image} lacks the user or group to run as`,
  'check-program': (image) => `the image ${image} lacks the program of the health check`,
};

/** Follows the tasks of one service that has never been updated. */
export class LastingLack {
  /** When the service counts as failed, by the monotonic clock. */
  failsAt = Number.POSITIVE_INFINITY;
  readonly #awaitsImage: boolean;
  /**
   * The tasks that had ended before the command. They do not count, since the command may have
   * mended their cause, as by a login.
   */
  #earlier: ReadonlySet<string> | undefined;
  /**
   * The failure may be temporary: a task has ended for another reason, or on a node or under a
   * leader that records no reason.
   */
  #mayPass = false;
  #lack: Lack | undefined;

  /**
   * `isCreated`: the command has created the service. `awaitsImage`: the image may still be pushed.
   */
  constructor({ isCreated, awaitsImage }: { readonly isCreated: boolean; readonly awaitsImage: boolean }) {
    this.#earlier = isCreated ? new Set() : undefined;
    this.#awaitsImage = awaitsImage;
  }

  /** Returns the failure, once it is certain. `now` is monotonic. */
  judge({ Spec, UpdateStatus }: ApiService, tasks: readonly ApiTask[], now: number): string | undefined {
    const states = tasks.map((task) => readTask(task).status.state);
    const ended = tasks.filter((task) => isTerminal(readTask(task).status.state));
    const earlier = (this.#earlier ??= new Set(ended.map(({ ID }) => ID)));
    const hasOwnDeadline = Object.hasOwn(Spec.Labels ?? {}, ownLabels.progressDeadline.name);
    this.#mayPass ||= hasOwnDeadline || Boolean(UpdateStatus?.State) || !ended.every((task) => this.#isLasting(task));
    this.#lack = ended.findLast(({ ID }) => !earlier.has(ID))?.Status.Lacks ?? this.#lack;
    if (this.#mayPass || this.#lack === undefined) {
      this.failsAt = Number.POSITIVE_INFINITY;
      return undefined;
    }
    this.failsAt = Math.min(this.failsAt, now + patienceMs);
    // A node that has the image, or is pulling it, may yet start its task.
    const hopefulFrom = this.#lack === 'image' ? TaskState.assigned : TaskState.running;
    if (now < this.failsAt || states.some((state) => state >= hopefulFrom && !isTerminal(state))) return undefined;
    return `no task can start, since ${causes[this.#lack](imageWithoutDigest(Spec.TaskTemplate.ContainerSpec.Image))}`;
  }

  #isLasting({ Status: { Lacks } }: ApiTask): boolean {
    return Lacks !== undefined && Object.hasOwn(causes, Lacks) && !(Lacks === 'image' && this.#awaitsImage);
  }
}
