/**
 * Copies requests from HAProxy's rings into files. HAProxy never waits for a ring's reader, and
 * this reader never waits for the disk: design/logs.md.
 */
import { connect } from 'node:net';
import { type Clock, sleep } from '../../../lib/clock.ts';
import { requestGroups } from '../../logs/past/budget.ts';
import type { PastFolder } from '../../logs/past/folder.ts';
import { type LogRing, logRingBytes, logRings, pathsIn } from './layout.ts';
import { getEnd, hasDropped, parseRequest } from './log.ts';
import { chooseGroup, disorderMs, RequestFiles } from './request-files.ts';
import type { ProxySocket } from './socket.ts';

const groupsByRing: Readonly<Record<LogRing, readonly string[]>> = {
  failures: [requestGroups.failed],
  requests: [requestGroups.slow, requestGroups.ordinary],
};
/** A ring that holds this much has dropped its oldest lines, or is about to. */
const fullRingChars = 0.95 * logRingBytes;
/** After a smaller read the reader rests, so that it does not wake for each request. */
const gather = { chars: 16 * 1024, ms: 100 };
/**
 * How long the rings of a process that has handed over are still read. It is limited because the
 * process cannot end while it has a reader.
 */
const lastRequestsMs = 10_000;

export class RequestRecorder {
  readonly files: RequestFiles;
  readonly #folder: PastFolder;
  /** The readings under way, by the id of the HAProxy process. */
  readonly #readings = new Map<number, { readonly stop: AbortController; currentAt: number }>();

  constructor(folder: PastFolder) {
    this.#folder = folder;
    this.files = new RequestFiles(folder);
  }

  /**
   * Stores the requests that have arrived, and starts reading from the process behind the socket if
   * needed. Call it every second.
   */
  keepUp(socket: ProxySocket, pid: number | undefined): void {
    const { clock, budgetBytes } = this.#folder;
    void this.files.flush();
    if (budgetBytes === 0) this.#noteLoss(Object.values(requestGroups), clock.now());
    else if (pid !== undefined && !this.#readings.has(pid)) void this.#read(socket, pid);
    for (const [readPid, reading] of this.#readings) {
      if (readPid === pid) reading.currentAt = clock.monotonic();
      if (budgetBytes === 0 || clock.monotonic() - reading.currentAt > lastRequestsMs) reading.stop.abort();
    }
  }

  async stop(): Promise<void> {
    for (const { stop } of this.#readings.values()) stop.abort();
    await this.files.flush();
    await this.files.flush(); // the first may have been under way
  }

  async #read(socket: ProxySocket, pid: number): Promise<void> {
    const stop = new AbortController();
    this.#readings.set(pid, { stop, currentAt: this.#folder.clock.monotonic() });
    const recordedAt = Math.max(...Object.values(requestGroups).map((group) => this.#findLastWrite(group)));
    const readRing = async (ring: LogRing): Promise<void> => {
      const backlog = await socket.ask(`show events ${ring}`);
      const [oldest] = backlog.length < fullRingChars ? [] : backlog.split('\n', 100).flatMap(parseRequest);
      if (oldest !== undefined && getEnd(oldest) > recordedAt) this.#noteLoss(groupsByRing[ring], getEnd(oldest));
      await this.#copy(groupsByRing[ring], followRing(socket.dir, ring, this.#folder.clock, stop.signal));
    };
    // After an error, the next call of `keepUp` begins again.
    await Promise.allSettled(logRings.map((ring) => readRing(ring).finally(() => stop.abort())));
    this.#readings.delete(pid);
  }

  /**
   * Copies a ring's requests into the files of their groups. It skips those that were stored or
   * deleted before. A few lines may be stored twice, and a search drops the copies.
   */
  async #copy(groups: readonly string[], chunks: AsyncIterable<string>): Promise<void> {
    const folder = this.#folder;
    const now = folder.clock.now();
    const findStart = (group: string): number =>
      Math.max(this.#findLastWrite(group) - disorderMs, folder.getLostAt(group), now - folder.retentionMs);
    const starts = new Map(groups.map((group) => [group, Math.min(now, findStart(group))]));
    for await (const chunk of chunks) {
      const requests = chunk.split('\n').flatMap(parseRequest);
      const last = requests.at(-1);
      if (hasDropped(chunk)) this.#noteLoss(groups, last === undefined ? folder.clock.now() : getEnd(last));
      for (const request of requests) {
        const group = chooseGroup(request);
        if (getEnd(request) < (starts.get(group) ?? Infinity)) continue;
        starts.set(group, 0); // the clock may be set back
        this.files.add(group, request);
      }
    }
  }

  #findLastWrite(group: string): number {
    return Math.max(0, ...this.#folder.list(group).map(({ writtenAt }) => writtenAt));
  }

  #noteLoss(groups: readonly string[], at: number): void {
    for (const group of groups) this.#folder.noteLoss(group, at);
  }
}

/** Yields whole lines: first those that the ring has, and then new ones. */
async function* followRing(dir: string, ring: LogRing, clock: Clock, signal: AbortSignal): AsyncIterable<string> {
  signal.throwIfAborted();
  // With so small a buffer, the socket stops reading while the reader rests.
  const options = { path: pathsIn(dir).socket, signal, readableHighWaterMark: 1 };
  const socket = connect(options).setEncoding('utf8');
  socket.write(`set timeout cli 86400; show events ${ring} -w\n`);
  let begun = '';
  let hasRested = false;
  for await (const chunk of socket as AsyncIterable<string>) {
    const text = begun + chunk;
    const end = text.lastIndexOf('\n') + 1;
    begun = text.slice(end);
    yield text.slice(0, end);
    // Never rest twice in a row. The first chunk after a rest was read when the rest began, so its
    // size says nothing of a backlog.
    hasRested = !hasRested && chunk.length < gather.chars;
    if (hasRested) await sleep(clock, gather.ms, signal);
    else await new Promise<void>((resolve) => clock.defer(resolve));
  }
}
