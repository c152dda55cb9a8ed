/** When a task wrote the output that waits in its raw files. Pure. */
import type { StreamName } from './line.ts';

/** The raw file of this stream had this size at this time. */
interface Write {
  readonly stream: StreamName;
  size: number;
  readonly ms: number;
}

export interface RawLine {
  readonly stream: StreamName;
  readonly log: string;
  /** The offset in the raw file after this line. */
  readonly end: number;
}

export interface TimedLine extends RawLine {
  readonly ms: number;
}

/** The most writes that are remembered. Further lines get the time at which they are read. */
const writesMax = 4_096;

export class WriteTimes {
  #writes: Write[] = [];

  get count(): number {
    return this.#writes.length;
  }

  note(stream: StreamName, size: number, ms: number): void {
    const last = this.#writes.at(-1);
    if (last?.stream === stream && last.ms === ms) last.size = size;
    else if (this.#writes.length < writesMax) this.#writes.push({ stream, size, ms });
  }

  /** Merges the streams in the order of their writes. A line has the time of its last byte. */
  merge(lines: Readonly<Record<StreamName, readonly RawLine[]>>, nowMs: number): readonly TimedLine[] {
    const merged: TimedLine[] = [];
    const taken = { stdout: 0, stderr: 0 };
    const take = ({ stream, size, ms }: Write): void => {
      for (;;) {
        const line = lines[stream][taken[stream]];
        if (line === undefined || line.end > size) return;
        merged.push({ stream, log: line.log, end: line.end, ms });
        taken[stream] += 1;
      }
    };
    for (const write of this.#writes) take(write);
    for (const stream of ['stdout', 'stderr'] as const) take({ stream, size: Infinity, ms: nowMs });
    return merged;
  }

  /** Forgets the writes to this stream up to that offset. */
  forget(stream: StreamName, offset: number): void {
    this.#writes = this.#writes.filter((write) => write.stream !== stream || write.size > offset);
  }
}
