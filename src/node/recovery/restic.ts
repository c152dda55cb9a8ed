/** A repository by way of the distribution's restic, from 0.14 on. */

import { dirname } from 'node:path';
import { text as textOf } from 'node:stream/consumers';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { asList, isRecord } from '../../lib/record.ts';
import { stallLimitMs } from '../../lib/stall.ts';
import type { Repository, Snapshot } from '../../manager/backups/repository.ts';
import { openLimitMs } from '../../model/messages/backups.ts';
import { localFolderOf, type ResticEnv } from '../../model/restic-env.ts';
import { checkRoom } from '../../worker/storage/confined.ts';
import { runUnqueued } from '../../worker/system/run.ts';
import { type ResticCall, runRestic } from './restic-process.ts';

/** Below the patience of clients. */
const listLimitMs = 100_000;
/** It prints nothing while it repacks. */
const pruneLimitMs = 6 * 3_600_000;
const roomCheckMs = 250;

export interface ResticOptions {
  readonly clock: Clock;
  /** The daemon's. A repository on the same disk must not fill it. */
  readonly dataDir: string;
}

export class Restic implements Repository {
  readonly #env: ResticEnv;
  readonly #options: ResticOptions;

  constructor(env: ResticEnv, options: ResticOptions) {
    this.#env = env;
    this.#options = options;
  }

  async open(signal: AbortSignal): Promise<string> {
    const config = await this.#json({ args: ['cat', 'config', '--no-lock'], quietMaxMs: openLimitMs, signal });
    return String(isRecord(config) ? config['id'] : '');
  }

  async create(signal: AbortSignal): Promise<void> {
    const folder = localFolderOf(this.#env);
    // restic would make the whole path, and so hide a mistyped or unmounted one.
    if (folder !== undefined)
      await runUnqueued('test', ['-d', dirname(folder)]).catch(() => {
        throw new ClusterError('failed_precondition', `the folder ${dirname(folder)} does not exist`);
      });
    await textOf(this.#run({ args: ['init'], quietMaxMs: openLimitMs, signal }));
  }

  async ids(signal: AbortSignal): Promise<readonly string[]> {
    const args = ['list', 'snapshots', '--quiet', '--no-lock'];
    return (await textOf(this.#run({ args, quietMaxMs: listLimitMs, signal }))).match(/^[\da-f]{64}$/gm) ?? [];
  }

  async snapshots(signal: AbortSignal): Promise<readonly Snapshot[]> {
    const list = await this.#json({ args: ['snapshots', '--json', '--no-lock'], quietMaxMs: listLimitMs, signal });
    return asList(list)
      .filter(isRecord)
      .map(({ id, hostname, paths, tags }) => ({
        id: String(id),
        host: String(hostname),
        path: String(asList(paths)[0]),
        tags: asList(tags).map(String),
      }));
  }

  async save({ host, path, tags }: Omit<Snapshot, 'id'>, input: AsyncIterable<Uint8Array>, given: AbortSignal) {
    // `--force` skips the search for a parent, which reads every snapshot and is of no use here.
    const args = ['backup', '--quiet', '--force', '--stdin', `--stdin-filename=${path}`, `--host=${host}`];
    const ended = new AbortController();
    const signal = AbortSignal.any([given, ended.signal]);
    this.#watchRoom(signal).catch((error: unknown) => ended.abort(error));
    const call = { args: [...args, ...tags.map((tag) => `--tag=${tag}`)], input, quietMaxMs: stallLimitMs, signal };
    await textOf(this.#run(call)).finally(() => ended.abort());
  }

  read({ id, path }: Snapshot, signal: AbortSignal): AsyncIterable<Uint8Array> {
    return this.#run({ args: ['dump', '--quiet', '--no-lock', id, path], quietMaxMs: stallLimitMs, signal });
  }

  async unlock(signal: AbortSignal): Promise<void> {
    await textOf(this.#run({ args: ['unlock'], quietMaxMs: listLimitMs, signal }));
  }

  async forget(ids: readonly string[], signal: AbortSignal): Promise<void> {
    // The limit bounds its time, and the room that it needs in a repository that may be full.
    const args = ['forget', '--quiet', '--prune', '--max-repack-size=2g', ...ids];
    await textOf(this.#run({ args, isNice: true, quietMaxMs: pruneLimitMs, signal }));
  }

  #run(call: ResticCall): AsyncGenerator<Buffer> {
    return runRestic(this.#env, call, this.#options.clock);
  }

  async #json(call: ResticCall): Promise<unknown> {
    const text = await textOf(this.#run(call));
    try {
      return JSON.parse(text);
    } catch (cause) {
      throw new ClusterError('failed_precondition', `restic ${call.args[0]} has printed no JSON`, { cause });
    }
  }

  /** Rejects before a local repository has filled the disk of Raft's log and the volumes. */
  async #watchRoom(signal: AbortSignal): Promise<void> {
    const { clock, dataDir } = this.#options;
    const folder = localFolderOf(this.#env);
    if (folder === undefined) return;
    // By a program, because the folder may be on a server that hangs.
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
