/** Measures the real host for `tscluster doctor`: its disk here, its network in `network/probe`. */
import { once } from 'node:events';
import { open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { deadline } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { NodeFacts } from '../../model/messages/doctor.ts';
import type { Examination, Examiner } from '../executor/examiner.ts';
import { Probe, type ProbeOptions } from '../network/probe.ts';

export interface ExaminerOptions extends ProbeOptions {
  readonly dataDir: string;
}

const syncsMax = 5;
/**
 * The longest that the syncs are timed. A disk that takes longer is reported with this time, which
 * is slow enough.
 */
const syncLimitMs = 10_000;
/** How long an examination waits for the probe of one that has just ended to go away. */
const turnLimitMs = 5_000;

export function createExaminer(options: ExaminerOptions): Examiner {
  /** Resolves when the current probe is closed. A node has addresses for one probe only. */
  let busy: Promise<void> | undefined;
  const taken = () =>
    new ClusterError('conflict', 'another "tscluster doctor" is running: try again when it has ended');
  return async (nodeIds, ended): Promise<Examination> => {
    if (busy !== undefined) await deadline(options.clock, turnLimitMs, busy, taken);
    if (busy !== undefined) throw taken();
    ended.throwIfAborted();
    const probe = new Probe(options);
    const opened = probe.open(nodeIds);
    busy = Promise.allSettled([opened, once(ended, 'abort')]).then(async () => {
      await probe.close();
      busy = undefined;
    });
    const network = await opened.catch((error: unknown) => textOf(error));
    const disk = await diskFacts(options);
    if (typeof network === 'string') return { facts: { ...disk, networkError: network } };
    return { facts: { ...disk, network }, probe: (targets) => probe.send(targets) };
  };
}

async function diskFacts(options: ExaminerOptions): Promise<NodeFacts> {
  const slow = new Error('slow');
  try {
    return { syncMs: await deadline(options.clock, syncLimitMs, fastestSync(options), () => slow) };
  } catch (error) {
    return error === slow ? { syncMs: syncLimitMs } : { diskError: textOf(error) };
  }
}

/**
 * Times several syncs, and returns the fastest in milliseconds, because a busy moment is not a slow
 * disk.
 */
async function fastestSync({ dataDir, clock }: ExaminerOptions): Promise<number> {
  const path = join(dataDir, 'doctor');
  await using file = await open(path, 'a', 0o600);
  await rm(path); // at once, so that a crash leaves nothing
  let fastestMs = Number.POSITIVE_INFINITY;
  for (let turn = 0; turn < syncsMax; turn++) {
    await file.write(Buffer.alloc(4096));
    const startedMs = clock.monotonic();
    await file.datasync();
    fastestMs = Math.min(fastestMs, clock.monotonic() - startedMs);
  }
  return fastestMs;
}

function textOf(error: unknown): string {
  return messageOf(error).slice(0, 500);
}
