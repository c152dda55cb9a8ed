import { Cursor } from '../cursor.ts';
import { isHeader, parseLine, type StoredLine, type StreamName } from '../line.ts';
import type { TaskLog } from '../task-log.ts';

/** The offset sent so far in each raw file. */
export type Offsets = Readonly<Record<StreamName, number>>;

export interface Batch {
  readonly lines: readonly StoredLine[];
  /** Bytes before these lines that were rotated away unsent. */
  readonly lostBytes: number;
}

const linesMax = 500;
const charsMax = 256 * 1024;

/**
 * Yields the lines after `from` in batches, following the log until it ends. A slow reader keeps
 * its current file open, but may lose later files to rotation.
 */
export async function* unsentLines(log: TaskLog, from: Offsets, signal: AbortSignal): AsyncIterable<Batch> {
  log.noteForwarding();
  const cursor = new Cursor(log.files);
  const read = { ...from };
  let lines: StoredLine[] = [];
  let [chars, lostBytes] = [0, 0];
  const take = (): Batch => {
    const batch = { lines, lostBytes };
    [lines, chars, lostBytes] = [[], 0, 0];
    return batch;
  };
  try {
    cursor.start();
    while (!signal.aborted) {
      const { ended, version } = log;
      for await (const text of readEach(cursor)) {
        const line = parseLine(text);
        if (line === undefined) continue;
        if (isHeader(line)) {
          for (const stream of ['stdout', 'stderr'] as const) {
            lostBytes += Math.max(0, line.offsets[stream] - read[stream]);
            read[stream] = Math.max(read[stream], line.offsets[stream]);
          }
        } else if (line.end > read[line.stream]) {
          read[line.stream] = line.end;
          lines.push(line);
          chars += line.log.length;
          if (lines.length >= linesMax || chars >= charsMax) yield take();
        }
      }
      if (lines.length > 0 || lostBytes > 0) yield take();
      if (ended) return;
      await log.changedSince(version, signal);
    }
  } finally {
    cursor.close();
  }
}

async function* readEach(cursor: Cursor): AsyncIterable<string> {
  for await (const texts of cursor.readRest()) yield* texts;
}
