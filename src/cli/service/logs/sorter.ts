/** Sorts log lines in bounded memory: it writes sorted runs to disk, and merges them. */
import { randomUUID } from 'node:crypto';
import { type FileHandle, open, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { jsonLines } from '../../../client/streams.ts';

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
const batchChars = 64 * 1024;

function* cutIntoBatches<Line extends Sortable>(lines: readonly Line[]): Generator<readonly Line[]> {
  for (let from = 0, to = 0; from < lines.length; from = to) {
    for (let chars = 0; to < lines.length && chars < batchChars; to++)
      chars += (lines[to]?.text.length ?? 0) + overheadChars;
    yield lines.slice(from, to);
  }
}

type Source<Line> = AsyncIterator<readonly Line[]> | Iterator<readonly Line[]>;

/** A sorted run in a merge. */
interface Head<Line> {
  readonly source: Source<Line>;
  /** What is left of the run's present batch, reversed, so that `pop` gives the next line. */
  lines: Line[];
}

async function readBatch<Line>(source: Source<Line>): Promise<Line[]> {
  return ((await source.next()).value ?? []).toReversed();
}

/** Finds the run whose next line sorts first. Of equal ones, the earlier run wins. */
function findFirst<Line extends Sortable>(heads: readonly Head<Line>[]): Head<Line> {
  const getKey = ({ lines }: Head<Line>): string => lines.at(-1)?.key ?? '';
  return heads.reduce((best, head) => (getKey(head) < getKey(best) ? head : best));
}

/**
 * Merges sorted runs, with one batch of each in memory. It takes lines until one run's batch is
 * used up, since that run's next batch may begin with the next line.
 */
async function* merge<Line extends Sortable>(sources: readonly Source<Line>[]): AsyncGenerator<readonly Line[]> {
  let heads = await Promise.all(sources.map(async (source) => ({ source, lines: await readBatch(source) })));
  for (;;) {
    heads = heads.filter(({ lines }) => lines.length > 0);
    if (heads.length === 0) return;
    const batch: Line[] = [];
    let first: Head<Line>;
    do {
      first = findFirst(heads);
      batch.push(first.lines.pop() as Line);
    } while (first.lines.length > 0);
    yield batch;
    first.lines = await readBatch(first.source);
  }
}

/** Chooses where runs are written. Debian 13 keeps /tmp in memory. */
export function chooseSortFolder(env: Readonly<Record<string, string | undefined>>): string {
  return env['TMPDIR'] || '/var/tmp';
}

export function describeOverflow(folder: string): string {
  return `these logs are too long to sort in ${folder}, so they come in sorted parts: use --since or --tail`;
}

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

  /** Keeps the lines. Returns false if there is no room for more until `take` has run. */
  async add(lines: readonly Line[]): Promise<boolean> {
    for (const line of lines) {
      this.#lines.push(line);
      this.#chars += line.text.length + overheadChars;
    }
    if (this.#chars < this.#limits.runChars) return true;
    return this.#runs.length < this.#limits.runsMax && this.#writeRun();
  }

  /** Yields all lines in order, and forgets them. Lines with equal keys keep their order. */
  async *take(): AsyncGenerator<readonly Line[]> {
    const runs = this.#runs.splice(0);
    const files = runs.map((file) => file.createReadStream({ start: 0 }));
    const sources = [
      ...files.map((file) => jsonLines(file) as AsyncIterator<readonly Line[]>),
      cutIntoBatches(this.#sort()),
    ];
    this.#clear();
    try {
      yield* merge(sources);
    } finally {
      for (const file of files) file.destroy();
    }
  }

  /**
   * Writes the lines in memory to disk as one sorted run. Returns false if the disk is full or
   * read-only, which is just when logs are needed.
   */
  async #writeRun(): Promise<boolean> {
    const path = join(this.#folder, `tscluster-logs-${randomUUID()}`);
    let file: FileHandle | undefined;
    try {
      file = await open(path, 'wx+', 0o600);
      await unlink(path); // so a killed command leaves nothing behind
      await file.writeFile(Array.from(cutIntoBatches(this.#sort()), (lines) => JSON.stringify(lines)).join('\n'));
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
