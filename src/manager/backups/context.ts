/**
 * What a backup, a restore or a check has to work with, and what it tells the command that waits.
 */

import type { Clock } from '../../lib/clock.ts';
import { defined, nonEmpty } from '../../lib/defined.ts';
import type { Log } from '../../lib/log.ts';
import { pollUntil } from '../../lib/poll.ts';
import type { Random } from '../../lib/random.ts';
import type { BackupJob } from '../../model/messages/backups.ts';
import type { NodeReply, NodeRequest } from '../../model/messages/node-request.ts';
import type { NodeStream } from '../../model/messages/node-stream.ts';
import type { Way } from '../../model/problem.ts';
import type { Store } from '../store/port.ts';
import type { Repository } from './repository.ts';

/** The pushed images of this manager as a tar archive. */
export interface ImageArchives {
  /** Lists the ids of the images that this manager does not have. */
  lacking(): Promise<readonly string[]>;
  pack(ids: readonly string[]): AsyncIterable<Uint8Array>;
  unpack(archive: AsyncIterable<Uint8Array>): Promise<void>;
}

export interface LeaderPorts {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Absent: this manager stores no images. */
  readonly images: ImageArchives | undefined;
  /** Resolves when a majority has confirmed that this manager still leads. */
  readonly confirmLead: () => Promise<void>;
  readonly openStream: (nodeId: string) => Promise<NodeStream>;
  readonly ask: (nodeId: string, request: NodeRequest) => Promise<NodeReply | undefined>;
}

/**
 * Everything that one backup, restore or check needs. `signal` aborts when that work has to end.
 */
export interface BackupContext extends LeaderPorts {
  readonly clusterId: string;
  readonly repository: Repository;
  readonly progress: Progress;
  readonly signal: AbortSignal;
}

const pollMs = 200;

/** Waits for the condition, and returns false if the time is over first. */
export function waitUntil(
  { clock, signal }: BackupContext,
  limitMs: number,
  isMet: () => boolean | Promise<boolean>,
): Promise<boolean> {
  return pollUntil(clock, { limitMs, everyMs: pollMs, signal }, isMet);
}

/** Collects what a backup, restore or check has done. Clients follow it as a `BackupJob`. */
export class Progress {
  readonly id: string;
  readonly lines: string[] = [];
  readonly warnings: string[] = [];
  readonly failures: string[] = [];
  readonly ways: Way[] = [];
  readonly services = new Set<string>();
  readonly slots = new Set<string>();
  refusal: string | undefined;
  isOver = false;
  #step: { Text: string; Bytes: number; Total?: number } | undefined;

  constructor(id: string) {
    this.id = id;
  }

  /** Returns the bytes of the present step. */
  get bytes(): number {
    return this.#step?.Bytes ?? 0;
  }

  /** Adds a warning, unless an earlier volume has given the same. */
  warn(text: string): void {
    if (!this.warnings.includes(text)) this.warnings.push(text);
  }

  begin(text: string, totalBytes?: number): void {
    this.#step = { Text: text, Bytes: 0, ...defined({ Total: totalBytes }) };
  }

  /** Passes the bytes on, and counts them for the present step. */
  async *count(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    const step = this.#step;
    for await (const bytes of source) {
      if (step !== undefined) step.Bytes += bytes.length;
      yield bytes;
    }
  }

  /** Returns the progress as clients get it. `from` is the first line that the reader lacks. */
  toDocument(from = 0): BackupJob {
    return {
      ID: this.id,
      IsOver: this.isOver,
      Lines: this.lines.slice(from),
      Warnings: [...this.warnings],
      Failures: [...this.failures],
      ...nonEmpty({ Ways: [...this.ways] }),
      Services: [...this.services],
      Slots: [...this.slots],
      ...defined({ Step: this.isOver || !this.#step ? undefined : { ...this.#step }, Refusal: this.refusal }),
    };
  }
}
