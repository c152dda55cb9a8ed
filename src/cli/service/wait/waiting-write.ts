/** Follows a command's write that waits beside its service, until the leader makes or drops it. */

import type { ApiService } from '../../../client/index.ts';
import { sameCode, sameTaskSpec } from '../../../model/equal.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { Target } from './target.ts';

export interface WriteState {
  /** `failed`: the leader has given the write up. `dropped`: another command has taken it away. */
  readonly state: 'waits' | 'failed' | 'dropped' | 'made';
  readonly message: string;
  /** The spec that the service is to have, where the write has changed since the last look. */
  readonly spec?: ServiceSpec | undefined;
}

const made = { state: 'made', message: '' } as const;
const dropped = { state: 'dropped', message: 'another command has dropped or replaced its waiting update' } as const;

export class WaitingWrite {
  readonly #target: Target;
  /** The service at the last look, while the write waits. */
  #waiting: ApiService | undefined;
  #isOver = false;
  /** What lay beside the service at the last look, once the command's own write was made. */
  #other: ApiService['TsCluster'];

  constructor(target: Target) {
    this.#target = target;
  }

  see(service: ApiService): WriteState {
    if (this.#isOver) return this.#followOther(service);
    const { Queued } = service.ServiceStatus ?? {};
    if (Queued !== undefined && !service.Stopped && this.#isOwn(service)) {
      this.#waiting = service;
      const spec = service.TsCluster?.QueuedSpec;
      return { state: Queued.HasFailed ? 'failed' : 'waits', message: Queued.Message, spec };
    }
    this.#isOver = true;
    this.#other = service.TsCluster;
    if (this.#target.isStart || service.Stopped) return { ...made, spec: service.Spec };
    if (this.#keepsOldCode(service)) return dropped;
    // A rotation has no spec of its own while it waits.
    const isRotation = this.#waiting !== undefined && this.#waiting.TsCluster?.QueuedSpec === undefined;
    return isRotation ? { ...made, spec: service.Spec } : made;
  }

  /**
   * Lets the wait go on with an earlier command's write whose turn has come. That write has taken
   * over what this command has changed, such as the replicas, so it replaces nothing.
   */
  #followOther({ Spec, TsCluster }: ApiService): WriteState {
    const { QueuedAt, QueuedSpec = Spec } = this.#other ?? {};
    this.#other = TsCluster;
    const isEarlier = QueuedAt !== undefined && QueuedAt === this.#target.before?.TsCluster?.QueuedAt;
    const isMade =
      isEarlier && TsCluster?.QueuedAt === undefined && sameCode(QueuedSpec.TaskTemplate, Spec.TaskTemplate);
    return isMade ? { ...made, spec: Spec } : made;
  }

  /** Whether the command waits for the write that lies beside the service. */
  #isOwn({ TsCluster, ServiceStatus }: ApiService): boolean {
    const { before, spec, isStart } = this.#target;
    // A deploy to a stopped service takes effect at its start.
    if (isStart) return ServiceStatus?.Queued?.HasFailed === false;
    // A second run of a deploy replaces the write of the first with the same one.
    if (this.#waiting !== undefined)
      return TsCluster?.QueuedAt === this.#waiting.TsCluster?.QueuedAt || spec !== undefined;
    return (before ?? spec) !== undefined && TsCluster?.QueuedAt !== before?.TsCluster?.QueuedAt;
  }

  /** Whether the service still has what the write was to replace, and no update has begun. */
  #keepsOldCode({ Spec, UpdateStatus }: ApiService): boolean {
    const { before, sent = this.#waiting?.TsCluster?.QueuedSpec } = this.#target;
    const old = this.#waiting ?? before;
    if (old === undefined || UpdateStatus?.StartedAt !== old.UpdateStatus?.StartedAt) return false;
    const isChange =
      sent === undefined ? this.#waiting !== undefined : !sameCode(sent.TaskTemplate, old.Spec.TaskTemplate);
    return isChange && sameTaskSpec(Spec.TaskTemplate, old.Spec.TaskTemplate);
  }
}
