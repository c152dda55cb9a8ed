/** Sorts log lines in bounded memory: it writes sorted runs to disk, and merges them. */
import { randomUUID } from 'node:crypto';
import { type FileHandle, open, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { jsonLines } from '../../client/streams.ts';

export interface Sortable {
  readonly key: string;
  readonly text: string;
}

interface Limits {
  readonly runChars: number;
  readonly runsMax: number;
}

/** What a line costs besides its text. */
const overheadChars = 300;

export class LogSorter<Line extends Sortable> {
  readonly #folder: string;
  readonly #limits: Limits;
  readonly #runs: FileHandle[] = [];
  #lines: Line[] = [];
  #chars = 0;

  constructor(folder: string, limits: Limits = { runChars: 8 * 2 ** 20, runsMax: 128 }) {
    this.#folder = folder;
    this.#limits = limits;
  }

  /** Keeps the line. False: there is no room for more until `take` has run. */
  async add(line: Line): Promise<boolean> {
    this.#lines.push(line);
    this.#chars += line.text.length + overheadChars;
    if (this.#chars < this.#limits.runChars) return true;
    return this.#runs.length < this.#limits.runsMax && this.#writeRun();
  }

  /** Yields all lines and forgets them. Those with equal keys keep their order. */
  async *take(): AsyncGenerator<Line> {
    const runs = this.#runs.splice(0);
    const files = runs.map((file) => file.createReadStream({ start: 0 }));
    const sources = [...files.map((file) => jsonLines(file) as AsyncIterator<Line>), this.#sort().values()];
    this.#clear();
    try {
      const heads = await Promise.all(sources.map(async (source) => ({ source, next: await source.next() })));
      for (;;) {
        const left = heads.filter(({ next }) => next.done !== true);
        if (left.length === 0) return;
        const first = left.reduce((best, head) => (head.next.value.key < best.next.value.key ? head : best));
        yield first.next.value;
        first.next = await first.source.next();
      }
    } finally {
      for (const file of files) file.destroy();
    }
  }

  /** False: the disk is full or read-only, which is just when logs are needed. */
  async #writeRun(): Promise<boolean> {
    const path = join(this.#folder, `tscluster-logs-${randomUUID()}`);
    let file: FileHandle | undefined;
    try {
      file = await open(path, 'wx+', 0o600);
      await unlink(path); // so a killed command leaves nothing behind
      await file.writeFile(
        this.#sort()
          .map((line) => JSON.stringify(line))
          .join('\n'),
      );
    } catch {
      await file?.close();
      return false;
    }
    this.#runs.push(file);
    this.#clear();
    return true;
  }

  #sort(): readonly Line[] {
    return this.#lines.sort((a, b) => Number(a.key > b.key) - Number(a.key < b.key));
  }

  #clear(): void {
    this.#lines = [];
    this.#chars = 0;
  }
}
