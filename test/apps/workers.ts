/** Judges the journal of `workers.py`, which runs on every host. All hosts have one clock. */
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Host, until } from '../e2e/hosts.ts';

/** All but `connect` keep their connection. `update` changes the row that all hosts share. */
const kinds = ['insert', 'update', 'read', 'connect'] as const;

interface Attempt {
  readonly host: string;
  readonly kind: (typeof kinds)[number];
  readonly number: number;
  readonly beganAt: number;
  readonly endedAt: number;
  readonly error?: string;
  /** The row that it has added. */
  readonly key?: string;
  /** Values of the shared row, which only grows. */
  readonly written?: number;
  readonly read?: number;
}

export class Workers {
  readonly folder: string;
  readonly #attempts: Attempt[] = [];
  #bytesRead = 0;
  #validFrom = 0;

  constructor(folder: string) {
    this.folder = folder;
    mkdirSync(folder);
    chmodSync(folder, 0o777);
  }

  #readAttempts(): readonly Attempt[] {
    const rest = readFileSync(join(this.folder, 'attempts')).subarray(this.#bytesRead);
    this.#bytesRead += rest.lastIndexOf('\n') + 1;
    for (const line of rest.toString().split('\n').slice(0, -1)) this.#attempts.push(JSON.parse(line));
    return this.#attempts.filter(({ beganAt }) => beganAt >= this.#validFrom);
  }

  #readWorkers(hosts: readonly Host[]): { name: string; kind: string; attempts: readonly Attempt[] }[] {
    const all = this.#readAttempts();
    const workers = hosts.flatMap(({ name }) => kinds.flatMap((kind) => [1, 2].map((at) => [name, kind, at] as const)));
    return workers.map(([host, kind, number]) => ({
      name: `${kind} ${number} on ${host}`,
      kind,
      attempts: all.filter((one) => one.host === host && one.kind === kind && one.number === number),
    }));
  }

  /** Waits until each worker of these hosts has succeeded anew. Gives all acknowledged rows. */
  async progress(hosts: readonly Host[]): Promise<ReadonlyMap<string, string>> {
    const now = Date.now();
    await until('every worker goes on', async () => {
      await sleep(1_000);
      for (const { name, attempts } of this.#readWorkers(hosts))
        if (!attempts.some(({ beganAt, error }) => beganAt > now && error === undefined))
          throw new Error(`${name} stands still after ${JSON.stringify(attempts.at(-1))}`);
      return true;
    });
    return new Map(this.#readAttempts().flatMap(({ key, host }) => (key === undefined ? [] : [[key, host] as const])));
  }

  /** Lists the attempts that missed a change of the shared row which was acknowledged before. */
  listStale(): readonly Attempt[] {
    const attempts = this.#readAttempts().toSorted((one, other) => one.beganAt - other.beganAt);
    const writes = attempts.filter((one) => one.written !== undefined).sort((a, b) => b.endedAt - a.endedAt);
    let acknowledged = 0;
    return attempts.filter(({ beganAt, read, written }) => {
      while (writes.at(-1)?.endedAt < beganAt) acknowledged = Math.max(acknowledged, writes.pop().written);
      return read < acknowledged || written <= acknowledged;
    });
  }

  /** Lets a worker lock the shared row until its host dies. */
  async holdLock({ name }: Host): Promise<void> {
    const request = join(this.folder, `hold-${name}`);
    writeFileSync(request, '');
    await until(`${name} has the lock`, async () => !existsSync(request) || undefined);
  }

  /** Forgets all attempts so far, because a restore has taken the database back. */
  forget(): void {
    this.#validFrom = Date.now();
  }

  /**
   * Measures, for reports only, each kind's longest time between two successes of one worker, the
   * longest time without any insert, and the longest wait for an answer or an error.
   */
  measurePausesMs(hosts: readonly Host[], since: number): Record<string, number> {
    const workers = this.#readWorkers(hosts);
    const select = (wanted: string) =>
      workers
        .filter(({ kind }) => kind === wanted)
        .map(({ attempts }) => attempts.filter((one) => one.endedAt > since));
    const measureGap = (attempts: readonly Attempt[]) => {
      const ends = attempts.flatMap(({ error, endedAt }) => (error === undefined ? endedAt : [])).sort((a, b) => a - b);
      return Math.max(...ends.map((end, at) => end - (ends[at - 1] ?? since)));
    };
    return {
      'any commit': measureGap(select('insert').flat()),
      ...Object.fromEntries(kinds.map((kind) => [kind, Math.max(...select(kind).map(measureGap))])),
      unanswered: Math.max(...kinds.flatMap(select).flatMap((all) => all.map((one) => one.endedAt - one.beganAt))),
    };
  }
}
