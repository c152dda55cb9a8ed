/** A proxy's requests among the past logs: one line of JSON each, in files `GROUP.FIRST_END`. */
import { open } from 'node:fs/promises';
import { deadline } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import {
  admitsService,
  getReadLimitMs,
  type LoggedRequest,
  loggedRequestsMax,
  matchesQuery,
  type RouteLogQuery,
} from '../../../model/routes/log.ts';
import { checkLoggedRequest } from '../../../rpc/codec.ts';
import { readBackwards } from '../../logs/cursor.ts';
import { requestGroups } from '../../logs/past/budget.ts';
import type { PastFolder } from '../../logs/past/folder.ts';
import { isMissing } from '../../system/files.ts';
import { getEnd, keepNewest, type NumberedRequest, type StoredRequests } from './log.ts';

const { failed, slow, ordinary } = requestGroups;
const slowFromMs = 1_000;
/** Files are deleted whole, so each spans only a small part of the budget and of the retention. */
const fileMax = { bytes: 4 * 1024 * 1024, ms: 3600_000, share: 1 / 16 };
/** The most text that waits for a slow disk in each group. Further requests are dropped. */
const waitingCharsMax = 8 * 1024 * 1024;
/** By how much a request may be stored out of its order, or after its end. */
export const disorderMs = 60_000;
/** By how much the lines of two processes overlap, while one hands over to the other. */
const overlapMs = 1_000;

interface Lines {
  readonly firstEnd: number;
  text: string;
}

/**
 * Chooses the group of files for a request: failed, slow or ordinary. An answer that was cut off
 * keeps its status, so it is no failure. It goes with the slow ones, where ordinary requests do not
 * push it out.
 */
export function chooseGroup({ status, durationMs, reason, taskId }: LoggedRequest): string {
  if (status >= 500) return failed;
  const isCut = status < 400 && reason !== undefined && taskId !== undefined;
  return durationMs >= slowFromMs || isCut ? slow : ordinary;
}

export class RequestFiles {
  readonly #folder: PastFolder;
  /**
   * The lines that wait to be written, by group. `#current` has the file to which each group's
   * lines are added.
   */
  readonly #waiting = new Map<string, Lines>();
  readonly #current = new Map<string, { readonly firstEnd: number; readonly bytes: number }>();
  #writing: Promise<void> | undefined;

  constructor(folder: PastFolder) {
    this.#folder = folder;
  }

  add(group: string, request: NumberedRequest): void {
    const lines = this.#waiting.getOrInsertComputed(group, () => ({ firstEnd: getEnd(request), text: '' }));
    if (lines.text.length < waitingCharsMax) lines.text += `${JSON.stringify(request)}\n`;
    else this.#folder.noteLoss(group, getEnd(request));
  }

  /** Writes what waits, unless a write is under way. It never throws. */
  flush(): Promise<void> {
    this.#writing ??= this.#write().finally(() => {
      this.#writing = undefined;
    });
    return this.#writing;
  }

  /**
   * Finds the newest requests that match, and one more than fit into an answer. It never throws.
   */
  async search(query: RouteLogQuery): Promise<StoredRequests> {
    const folder = this.#folder;
    const groups = listGroupsFor(query);
    let requests: readonly NumberedRequest[] = [];
    const late = new AbortController();
    const read = async (): Promise<void> => {
      await this.flush();
      for (const group of groups) {
        for await (const texts of this.#readGroup(group, query)) {
          const found = selectRequests(texts, query);
          if (found.length > 0) requests = keepNewest([...found, ...requests]);
          if (late.signal.aborted || hasReadEnough(requests, texts)) break;
        }
      }
    };
    const createError = (): Error => new ClusterError('deadline', 'reading requests');
    await deadline(folder.clock, getReadLimitMs(query), read(), createError).catch(() => late.abort());
    const wholeSince = Math.max(...groups.map((group) => folder.getWholeSince(group)));
    return { requests, wholeSince, ...(late.signal.aborted && { isUnfinished: true }) };
  }

  async #write(): Promise<void> {
    const { budgetBytes, retentionMs } = this.#folder;
    const bytesMax = Math.min(fileMax.bytes, budgetBytes * fileMax.share);
    const msMax = Math.min(fileMax.ms, retentionMs * fileMax.share);
    for (const [group, lines] of [...this.#waiting]) {
      this.#waiting.delete(group);
      const last = this.#current.get(group);
      const hasRoom = last !== undefined && last.bytes < bytesMax && lines.firstEnd - last.firstEnd < msMax;
      const { firstEnd, bytes } = hasRoom ? last : { firstEnd: lines.firstEnd, bytes: 0 };
      // Begin a file with a line break. After a restart, the same first request may lead to an
      // existing file whose last line is torn.
      const text = hasRoom ? lines.text : `\n${lines.text}`;
      this.#current.set(group, { firstEnd, bytes: bytes + lines.text.length });
      if (!(await this.#folder.append(`${group}.${firstEnd}`, text))) this.#current.delete(group);
    }
  }

  async *#readGroup(group: string, { since = 0, until = Infinity }: RouteLogQuery): AsyncIterable<readonly string[]> {
    for (const { name, addedAt, writtenAt } of this.#folder.list(group).toReversed()) {
      // Skip files outside the query's times. Only ordinary ones can be skipped as too late: in the
      // other groups, a request may have begun long before its file.
      if (writtenAt + disorderMs < since || (group === ordinary && addedAt - disorderMs > until)) continue;
      await using file = await open(this.#folder.getPath(name)).catch((error: unknown) => {
        if (isMissing(error)) return undefined;
        throw error;
      });
      if (file === undefined) continue;
      for await (const { texts } of readBackwards(file.fd)) yield texts;
    }
  }
}

function listGroupsFor({ status, slowerThanMs = 0 }: RouteLogQuery): readonly string[] {
  if (status?.startsWith('5')) return [failed];
  return [...(status === undefined ? [failed] : []), slow, ...(slowerThanMs < slowFromMs ? [ordinary] : [])];
}

/**
 * Whether a backward search can stop, because no line before `texts` can be among the newest
 * requests. Lines are in the order of their ends, not their starts, so a full answer alone does not
 * show that.
 */
function hasReadEnough(newest: readonly NumberedRequest[], texts: readonly string[]): boolean {
  const leftOut = newest.at(-loggedRequestsMax - 1);
  if (leftOut === undefined) return false;
  return selectRequests(texts.slice(0, 1), {}).some((request) => getEnd(request) + overlapMs < leftOut.at);
}

function selectRequests(texts: readonly string[], query: RouteLogQuery): readonly NumberedRequest[] {
  // Lines without these words cannot match. Looking for them is much cheaper than parsing.
  const words = [`"status":${query.status?.replace('xx', '') ?? ''}`, query.host?.replace('*', '') ?? ''];
  return texts.flatMap((text) => {
    // Skip later requests without parsing, since each further page passes over them again.
    if (Number(/^\{"at":(\d+)/.exec(text)?.[1]) >= (query.until ?? Infinity)) return [];
    if (!words.every((word) => text.includes(word))) return [];
    if (query.serviceIds && !admitsService(query, /"serviceId":"([^"]*)/.exec(text)?.[1])) return [];
    try {
      const request = JSON.parse(text) as NumberedRequest;
      return matchesQuery(request, query) ? checkLoggedRequest(request) : [];
    } catch {
      return []; // torn by a power cut
    }
  });
}
