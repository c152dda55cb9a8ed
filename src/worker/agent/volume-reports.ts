/** Reports this node's plain volumes to the managers, and answers their requests about volumes. */
import type { Clock } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import type { AgentMessage } from '../../model/messages/assignment.ts';
import type { NodeReply, VolumeQuestion } from '../../model/messages/node-request.ts';
import { isPlainVolume, type KnownVolume, knownVolumesMax, volumeFactsMax } from '../../model/volume.ts';
import type { NodeVolumes } from '../executor/port.ts';

export interface VolumeReportsOptions {
  /** Absent: this node has no volumes. */
  readonly volumes: NodeVolumes | undefined;
  readonly clock: Clock;
  readonly log: Log;
  readonly send: (message: AgentMessage) => boolean;
}

/** Changes within this time are batched into one report. */
const reportMs = 2_000;

export class VolumeReports {
  readonly #options: VolumeReportsOptions;
  /** The last report sent, as JSON. */
  #sent = '[]';
  /** An older list must not overtake a newer one. */
  readonly #queue = new SerialQueue();
  #cancel: (() => void) | undefined;

  constructor(options: VolumeReportsOptions) {
    this.#options = options;
    options.volumes?.onChange((isUrgent) => (isUrgent === true ? void this.#report() : this.#soon()));
  }

  /** A session has begun. Its manager may have an older report, or none. */
  opened(): void {
    this.#sent = '';
    void this.#report();
  }

  stop(): void {
    this.#cancel?.();
  }

  #soon(): void {
    this.#cancel ??= this.#options.clock.timer(reportMs, () => {
      this.#cancel = undefined;
      void this.#report();
    });
  }

  async #report(): Promise<void> {
    if (this.#queue.size < 2) await this.#queue.run(() => this.#send());
  }

  async #send(): Promise<void> {
    const { volumes, log, send } = this.#options;
    if (volumes === undefined) return;
    try {
      const plain = (await volumes.list(false)).filter((one) => isPlainVolume(one) && one.taskId === undefined);
      const known: readonly KnownVolume[] = plain
        .map(({ name, usedBy, usedAt, earlier, mark }) => ({ name, usedBy, usedAt, ...defined({ earlier, mark }) }))
        .sort((one, other) => Number('mark' in other) - Number('mark' in one) || other.usedAt - one.usedAt)
        .slice(0, knownVolumesMax);
      const text = JSON.stringify(known);
      if (text !== this.#sent && send({ kind: 'volumes', volumes: known })) this.#sent = text;
    } catch (error) {
      log.warn('listing the volumes', { reason: messageOf(error) });
    }
  }
}

export async function answerTo(volumes: NodeVolumes | undefined, request: VolumeQuestion): Promise<NodeReply> {
  switch (request.kind) {
    case 'listVolumes':
      return { volumes: ((await volumes?.list(request.withSizes)) ?? []).slice(0, volumeFactsMax) };
    case 'removeVolume':
      return { removed: (await volumes?.remove(request.name, request.moveId, request.keepsOld)) ?? false };
    default:
      request satisfies never;
      return { error: 'this node is older than the managers, and does not know how' };
  }
}
