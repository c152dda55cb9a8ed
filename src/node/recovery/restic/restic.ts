/** Implements a repository with the distribution's restic, version 0.14 or later. */

import { dirname } from 'node:path';
import { text as textOf } from 'node:stream/consumers';
import { type Clock, sleep } from '../../../lib/clock.ts';
import { ClusterError, isKind, messageOf } from '../../../lib/errors.ts';
import { asList, isRecord } from '../../../lib/record.ts';
import { stallLimitMs } from '../../../lib/stall.ts';
import { plural } from '../../../lib/text.ts';
import type { Repository, Snapshot } from '../../../manager/backups/repository.ts';
import { listHostNeeds } from '../../../model/backups/restic-advice.ts';
import { getLocalFolder, getStorageKind, type ResticEnv } from '../../../model/backups/restic-env.ts';
import { openLimitMs } from '../../../model/messages/backups.ts';
import { checkRoom } from '../../../worker/storage/confined.ts';
import { runUnqueued } from '../../../worker/system/run.ts';
import type { ResticCache } from './cache.ts';
import { type ResticCall, runRestic } from './process.ts';

const listLimitMs = 100_000;
/** The limit for a prune is long, because restic prints nothing while it repacks. */
const pruneLimitMs = 6 * 3_600_000;
const roomCheckMs = 250;
/**
 * The number of connections for reading. Each snapshot is a request of its own, and restic's
 * default is five at a time.
 */
const readConnections = 32;
/** The most snapshot ids in one `forget`, because they go on the command line. */
const forgetIdsMax = 1_000;

const listing = { quietMaxMs: listLimitMs, readsSilently: true } as const;
const transfer = { quietMaxMs: stallLimitMs, readsSilently: true } as const;

export interface ResticOptions {
  readonly clock: Clock;
  /** The daemon's data directory. A repository on the same disk must not fill that disk. */
  readonly dataDir: string;
  readonly cache?: ResticCache | undefined;
}

export class Restic implements Repository {
  readonly #env: ResticEnv;
  readonly #options: ResticOptions;

  constructor(env: ResticEnv, options: ResticOptions) {
    this.#env = env;
    this.#options = options;
  }

  withoutCache(): Repository {
    return new Restic(this.#env, { ...this.#options, cache: undefined });
  }

  async open(signal: AbortSignal): Promise<string> {
    const call = { args: ['cat', 'config', '--no-lock'], quietMaxMs: openLimitMs, signal };
    const text = await textOf(this.#run(call)).catch((cause: unknown) => {
      // restic's words for a missing key or storage kind do not lead to the remedy.
      if (signal.aborted || !(cause instanceof ClusterError)) throw cause;
      throw new ClusterError(cause.kind, [cause.message, ...listHostNeeds(this.#env)].join('; note that '), { cause });
    });
    const config = parseJson(text);
    return String(isRecord(config) ? config['id'] : '');
  }

  async checkWritable(signal: AbortSignal): Promise<void> {
    // This command takes the same lock as a backup, and restic writes a file for that lock.
    await textOf(this.#run({ args: ['cat', 'config'], ...listing, signal }));
  }

  async create(signal: AbortSignal): Promise<void> {
    const folder = getLocalFolder(this.#env);
    // restic would make the whole path, and so hide a mistyped or unmounted one.
    if (folder !== undefined)
      await runUnqueued('test', ['-d', dirname(folder)]).catch(() => {
        throw new ClusterError('failed_precondition', `the folder ${dirname(folder)} does not exist`);
      });
    await textOf(this.#run({ args: ['init'], quietMaxMs: openLimitMs, signal }));
  }

  async ids(signal: AbortSignal): Promise<readonly string[]> {
    const args = ['list', 'snapshots', '--quiet', '--no-lock'];
    return (await textOf(this.#run({ args, ...listing, signal }))).match(/^[\da-f]{64}$/gm) ?? [];
  }

  async snapshots(signal: AbortSignal): Promise<readonly Snapshot[]> {
    const call = { args: ['snapshots', '--json', ...this.#readFlags()], ...listing, signal };
    let hasComplained = false;
    const list = parseSnapshots(await textOf(this.#runCached({ ...call, onComplaint: () => (hasComplained = true) })));
    const { cache } = this.#options;
    if (!hasComplained || cache === undefined) return list;
    const read = new Set(list.map(({ id }) => id));
    if ((await this.ids(signal)).every((id) => read.has(id))) return list;
    // The snapshots that restic has left out may be damaged only in the cache.
    await cache.discard();
    return parseSnapshots(await textOf(this.#run(call)));
  }

  async save({ host, path, tags }: Omit<Snapshot, 'id'>, input: AsyncIterable<Uint8Array>, given: AbortSignal) {
    // `--force` skips the search for a parent, which reads every snapshot and is of no use here.
    const args = ['backup', '--quiet', '--force', '--stdin', `--stdin-filename=${path}`, `--host=${host}`];
    const ended = new AbortController();
    const signal = AbortSignal.any([given, ended.signal]);
    this.#watchRoom(signal).catch((error: unknown) => ended.abort(error));
    const call = { args: [...args, ...tags.map((tag) => `--tag=${tag}`)], input, ...transfer, signal };
    await textOf(this.#runCached(call)).finally(() => ended.abort());
  }

  read({ id, path }: Snapshot, signal: AbortSignal): AsyncIterable<Uint8Array> {
    return this.#runCached({ args: ['dump', '--quiet', ...this.#readFlags(), id, path], ...transfer, signal });
  }

  async unlock(signal: AbortSignal): Promise<void> {
    await textOf(this.#run({ args: ['unlock'], ...transfer, signal }));
  }

  async forget(ids: readonly string[], signal: AbortSignal): Promise<void> {
    await this.#removeAll(ids, signal);
    // The size limit bounds the prune's time, and the room that it needs in a repository that may
    // be full. The prune gets no cache, because it would fill the cache with the trees of other
    // programs' snapshots.
    const args = ['prune', '--quiet', '--max-repack-size=2g'];
    await textOf(this.#run({ args, isNice: true, quietMaxMs: pruneLimitMs, signal }));
  }

  async erase(ids: readonly string[], given: AbortSignal): Promise<void> {
    await this.#removeAll(ids, given);
    const ended = new AbortController();
    const signal = AbortSignal.any([given, ended.signal]);
    this.#watchRoom(signal).catch((error: unknown) => ended.abort(error));
    await this.#pruneAll(signal).finally(() => ended.abort());
  }

  /**
   * Deletes all unused data, and checks that it is gone: a prune succeeds even if the storage has
   * kept a pack. By default, it would also leave unused data in packs that are partly in use.
   */
  async #pruneAll(signal: AbortSignal): Promise<void> {
    let why = 'the storage has kept it';
    const args = ['prune', '--max-unused=0'];
    const call = { isNice: true, quietMaxMs: pruneLimitMs, signal } as const;
    await textOf(this.#run({ ...call, args: [...args, '--quiet'], onComplaint: (text) => (why = text) }));
    const plan = await textOf(this.#run({ ...call, args: [...args, '--dry-run'] }));
    const [, left] = /^total prune: +\d+ blobs \/ (.+)$/m.exec(plan) ?? [];
    if (left === undefined) throw new ClusterError('failed_precondition', 'restic does not say what data is left');
    if (left !== '0 B') throw new ClusterError('failed_precondition', `restic has not deleted ${left} of data: ${why}`);
  }

  async #removeAll(ids: readonly string[], signal: AbortSignal): Promise<void> {
    // The check takes a shared lock. Storage that deletes nothing keeps that lock, which then
    // prevents the exclusive lock of `forget`. An exclusive lock would stay too, and block every
    // backup.
    await this.checkWritable(signal);
    for (let at = 0; at < ids.length; at += forgetIdsMax)
      await this.#removeSnapshots(ids.slice(at, at + forgetIdsMax), signal);
  }

  /**
   * Removes the snapshots, and checks that they are gone: restic 0.17 and 0.18 succeed even if one
   * stays (restic issue 5233).
   */
  async #removeSnapshots(ids: readonly string[], signal: AbortSignal): Promise<void> {
    let why = 'the storage has kept them';
    const call = { args: ['forget', '--quiet', ...ids], ...transfer, signal };
    // The listing has just read the cache, and a refusal to delete is no reason to empty it.
    await textOf(this.#runCached({ ...call, onComplaint: (text) => (why = text) }, { keepsCache: true }));
    const left = new Set(await this.ids(signal));
    const stayed = ids.filter((id) => left.has(id)).length;
    if (stayed > 0)
      throw new ClusterError('failed_precondition', `restic has not removed ${plural(stayed, 'snapshot')}: ${why}`);
  }

  #readFlags(): readonly string[] {
    return ['--no-lock', `--option=${getStorageKind(this.#env)}.connections=${readConnections}`];
  }

  #run(call: ResticCall): AsyncGenerator<Buffer> {
    return runRestic(this.#env, call, this.#options.clock);
  }

  async *#runCached(call: ResticCall, { keepsCache = false } = {}): AsyncGenerator<Buffer> {
    const { cache } = this.#options;
    const cacheDir = await cache?.take();
    try {
      yield* this.#run({ ...call, cacheDir });
    } catch (error) {
      // A damaged cache may be the cause of the failure.
      if (!keepsCache && isKind(error, 'failed_precondition')) await cache?.discard();
      throw error;
    } finally {
      if (cacheDir !== undefined) await cache?.release();
    }
  }

  /** Rejects before a local repository has filled the disk of Raft's log and the volumes. */
  async #watchRoom(signal: AbortSignal): Promise<void> {
    const { clock, dataDir } = this.#options;
    const folder = getLocalFolder(this.#env);
    if (folder === undefined) return;
    // A program reads the devices, because the folder may be on a server that hangs.
    const devices = await runUnqueued('stat', ['-L', '-c', '%d', '--', folder, dataDir]).catch(() => '');
    if (new Set(devices.trim().split('\n')).size !== 1 || devices === '') return;
    for (; ; await sleep(clock, roomCheckMs, signal))
      await checkRoom(dataDir, 0).catch((error: unknown) => {
        throw new ClusterError(
          'failed_precondition',
          `the repository is on the leader's own disk, and ${messageOf(error)}`,
        );
      });
  }
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new ClusterError('failed_precondition', 'restic has printed no JSON', { cause });
  }
}

function parseSnapshots(text: string): readonly Snapshot[] {
  return asList(parseJson(text))
    .filter(isRecord)
    .map(({ id, hostname, paths, tags }) => ({
      id: String(id),
      host: String(hostname),
      path: String(asList(paths)[0]),
      tags: asList(tags).map(String),
    }));
}
