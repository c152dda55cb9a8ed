/**
 * The task database on disk: a journal of JSON lines, each with its own checksum, rewritten when
 * most of it is obsolete. A batch is one line: a torn tail loses a whole batch or nothing.
 * Concurrent writes share one fsync.
 */

import { createHash } from 'node:crypto';
import { constants, type FileHandle, mkdir, open, readFile, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { syncFolder, writeAtomically } from '../../../lib/atomic-file.ts';
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import { type Log, silentLog } from '../../../lib/log.ts';
import { writeSmallFile } from '../../system/files.ts';
import { applyTaskDbChange, type StoredTask, type TaskDb, type TaskDbChange } from './task-db.ts';

export interface FileTaskDbOptions {
  readonly path: string;
  readonly log?: Log;
  /** The journal is rewritten when it is larger than this and than twice its live content. */
  readonly compactBytes?: number;
}

interface Waiting {
  readonly changes: readonly TaskDbChange[];
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

const defaultCompactBytes = 1024 * 1024;
/** The most batches that may wait for the disk. */
const waitingMax = 10_000;
const checksumLength = 16;
const appendDurably = constants.O_WRONLY | constants.O_CREAT | constants.O_APPEND | constants.O_DSYNC;

/** Creates a task database that is kept in the file `path`. Its folder is made if need be. */
export function createFileTaskDb(options: FileTaskDbOptions): TaskDb {
  return new FileTaskDb(options);
}

class FileTaskDb implements TaskDb {
  readonly #path: string;
  readonly #log: Log;
  readonly #compactBytes: number;
  readonly #tasks = new Map<string, StoredTask>();
  #file: FileHandle | undefined;
  #size = 0;
  /** The journal's size after its last rewrite. */
  #compactedSize = 0;
  /** The file may differ from memory, so the next write rewrites it. */
  #damaged = false;
  #waiting: Waiting[] = [];
  #writing: Promise<void> = Promise.resolve();
  #draining = false;
  #closed = false;

  constructor({ path, log = silentLog, compactBytes = defaultCompactBytes }: FileTaskDbOptions) {
    this.#path = path;
    this.#log = log;
    this.#compactBytes = compactBytes;
  }

  async load(): Promise<readonly StoredTask[]> {
    await mkdir(dirname(this.#path), { recursive: true, mode: 0o700 });
    await rm(temporary(this.#path), { force: true });
    const text = await readFile(this.#path, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return '';
      throw new ClusterError('internal', `reading the task database: ${error.message}`, { cause: error });
    });
    const lines = text.split('\n');
    const torn = lines.pop() !== '';
    let bad = 0;
    for (const line of lines) {
      const changes = parseLine(line);
      if (changes === undefined) bad += 1;
      else for (const change of changes) applyTaskDbChange(this.#tasks, change);
    }
    if (bad > 0)
      this.#log.warn('task database: damaged lines were left out; the managers send these tasks again', {
        path: this.#path,
        count: bad,
      });
    this.#size = Buffer.byteLength(text);
    this.#damaged = torn || bad > 0;
    return [...this.#tasks.values()];
  }

  write(changes: readonly TaskDbChange[]): Promise<void> {
    if (this.#closed) return Promise.reject(new ClusterError('failed_precondition', 'the task database is closed'));
    if (this.#waiting.length >= waitingMax)
      return Promise.reject(new ClusterError('exhausted', 'too many writes wait for the disk'));
    return new Promise((resolve, reject) => {
      this.#waiting.push({ changes, resolve, reject });
      if (!this.#draining) this.#writing = this.#drain();
    });
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#writing;
    const file = this.#file;
    this.#file = undefined;
    await file?.close();
  }

  async #drain(): Promise<void> {
    this.#draining = true;
    await nextTurn(); // a task often passes two states in one turn
    while (this.#waiting.length > 0) {
      const batch = this.#waiting;
      this.#waiting = [];
      // Update memory first: if this write fails, the next one rewrites the file from memory.
      for (const { changes } of batch) for (const change of changes) applyTaskDbChange(this.#tasks, change);
      try {
        await this.#persist(batch);
        for (const { resolve } of batch) resolve();
      } catch (error) {
        this.#damaged = true;
        const failure = new ClusterError('internal', `writing ${this.#path}: ${messageOf(error)}`, { cause: error });
        for (const { reject } of batch) reject(failure);
      }
    }
    this.#draining = false; // in the turn that saw nothing waiting: no write can slip in between
  }

  async #persist(batch: readonly Waiting[]): Promise<void> {
    const text = batch.map(({ changes }) => formatLine(changes)).join('');
    const size = this.#size + Buffer.byteLength(text);
    if (this.#damaged || (size > this.#compactBytes && size > 2 * this.#compactedSize)) return this.#rewrite();
    this.#file ??= await open(this.#path, appendDurably, 0o600);
    await writeSmallFile(this.#file.fd, text, {});
    if (this.#size === 0) await syncFolder(dirname(this.#path));
    this.#size = size;
  }

  async #rewrite(): Promise<void> {
    const text = [...this.#tasks.values()].map((entry) => formatLine([{ kind: 'put', entry }])).join('');
    await writeAtomically(this.#path, text);
    // The old handle writes to the file that was replaced.
    const old = this.#file;
    this.#file = undefined;
    await old?.close();
    this.#size = Buffer.byteLength(text);
    this.#compactedSize = this.#size;
    this.#damaged = false;
  }
}

function temporary(path: string): string {
  return `${path}.new`;
}

function formatLine(changes: readonly TaskDbChange[]): string {
  const text = JSON.stringify(changes);
  return `${checksum(text)} ${text}\n`;
}

function parseLine(line: string): readonly TaskDbChange[] | undefined {
  const text = line.slice(checksumLength + 1);
  if (line.slice(0, checksumLength) !== checksum(text)) return undefined;
  return JSON.parse(text) as readonly TaskDbChange[];
}

function checksum(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, checksumLength);
}
