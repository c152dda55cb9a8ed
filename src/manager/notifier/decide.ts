/** Which problems to tell of now, and which ends. Pure. */

import { groupBy } from '../../lib/group-by.ts';
import type { Notice, Notices } from '../../model/cluster.ts';
import type { Problem } from '../../model/problem.ts';
import { isFault, worstFirst } from '../../model/problem.ts';

/** A problem, or its end, is told once it has lasted this long. Restarts are shorter. */
const lastingMs = 60_000;
/** What has lasted this long goes into the same message: the effects of a dead host follow it. */
const joiningMs = 10_000;
/** The least time between two messages about a problem that has come back. */
const flappingGapMs = 15 * 60_000;
/** A problem that returns later than this is a new one. */
const rememberedMs = 3600_000;
/** They are stored in the cluster's object. The worst problems get them first. */
const noticesMax = 2_000;

/** The beginnings and ends that were not told yet, each with its time by the monotonic clock. */
export type Untold = ReadonlyMap<string, number>;

export interface Look {
  readonly problems: readonly Problem[];
  readonly notices: Notices;
  /** Of the last look. A new leader has none, and so waits before it says anything. */
  readonly untold: Untold;
  readonly now: number;
  readonly monotonic: number;
}

export interface News {
  readonly begun: readonly Problem[];
  /** Their titles. */
  readonly ended: readonly string[];
  /** To record once the message is delivered. */
  readonly notices: Notices;
  readonly untold: Untold;
}

export function decideNews(look: Look): News {
  const { now, monotonic } = look;
  const notices = new Map(
    Object.entries(look.notices).filter(([, { isOver, at }]) => !isOver || now - at < rememberedMs),
  );
  // Texts change with their figures, so they do not tell problems apart.
  const present = groupBy(look.problems.filter(isFault), ({ code, subject }) => `${code} ${subject.id}`);
  const keys = [...new Set([...notices.keys(), ...present.keys()])].slice(0, noticesMax);
  const changed = keys.filter((key) => present.has(key) === (notices.get(key)?.isOver ?? true));
  const changeOf = (key: string) => `${key} ${present.has(key) ? 'begun' : 'ended'}`;
  const sinceOf = (key: string) => look.untold.get(changeOf(key)) ?? monotonic;
  const untold = new Map(changed.map((key) => [changeOf(key), sinceOf(key)]));
  const lasting = (limitMs: number) =>
    changed.filter((key) => monotonic - sinceOf(key) >= limitMs && mayTell(notices.get(key), now));

  const begun: Problem[] = [];
  const ended: string[] = [];
  for (const key of lasting(lastingMs).length > 0 ? lasting(joiningMs) : []) {
    const last = notices.get(key);
    const problems = present.get(key) ?? [];
    const title = problems[0] === undefined ? (last?.title ?? key) : titleOf(problems[0]);
    const isOver = problems.length === 0;
    if (isOver) ended.push(title);
    begun.push(...problems);
    notices.set(key, { title, at: now, isOver, isFlapping: last !== undefined && (last.isOver || last.isFlapping) });
  }
  return { begun: worstFirst(begun), ended, notices: Object.fromEntries(notices), untold };
}

function mayTell(last: Notice | undefined, now: number): boolean {
  // The first time, both the problem and its end are news.
  if (last === undefined || !(last.isOver || last.isFlapping)) return true;
  // The clock of an earlier leader may have been ahead.
  return Math.abs(now - last.at) >= flappingGapMs;
}

function titleOf({ code, subject: { kind, name } }: Problem): string {
  return `${kind === 'cluster' ? kind : `${kind} ${name}`} (${code})`;
}
