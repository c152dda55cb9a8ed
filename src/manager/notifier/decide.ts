/**
 * Decides what to notify of now. Bad news never waits long, so that silence means that nothing has
 * got worse. Only good news waits for a flapping problem to calm down, which bounds the number of
 * messages. Pure.
 */

import type { Missed, Notice, Notices } from '../../model/cluster/cluster.ts';
import type { Problem } from '../../model/problem.ts';
import { isFault, mergeByCause, partsMax, worstFirst } from '../../model/problem.ts';

/** A change gets a message once it has lasted this long. Restarts are shorter. */
const lastingMs = 60_000;
/**
 * A change that has lasted this long joins a message that is due anyway, because the effects of a
 * dead host appear shortly after its death.
 */
const joiningMs = 10_000;
/** The least time between two messages about a problem that only spreads to further parts. */
const spreadingGapMs = 5 * 60_000;
/**
 * A problem that has come back counts as over, or as better, only once it has stayed so for this
 * long.
 */
const calmMs = 30 * 60_000;
const reminderMs = 24 * 3600_000;
/** A problem that returns later than this after its end counts as a new problem. */
const rememberedMs = 3600_000;
/**
 * The most notices, which are stored in the cluster's object. The worst problems get a notice
 * first.
 */
const noticesMax = 2_000;

/** The changes that no message has had yet, each with its time by the monotonic clock. */
export type PendingChanges = ReadonlyMap<string, number>;

/** All that one decision depends on. */
export interface Observation {
  readonly problems: readonly Problem[];
  readonly notices: Notices;
  readonly missed: Missed;
  /**
   * The pending changes of the last decision. A new leader has none, and so waits before it sends
   * anything.
   */
  readonly pending: PendingChanges;
  readonly now: number;
  readonly monotonic: number;
}

export interface Message {
  readonly begun: readonly Problem[];
  readonly worse: readonly Problem[];
  /** The critical problems that an earlier message has named already. */
  readonly lasting: readonly Problem[];
  /** The titles of the problems that have ended. */
  readonly ended: readonly string[];
  /** The titles of the problems that have come and gone while no message could be delivered. */
  readonly missed: readonly string[];
}

/** A message, and what to record once it is sent. */
export interface Notification extends Message {
  /** What to record once the message is delivered, or at once if the message is empty. */
  readonly delivered: { readonly notices: Notices; readonly missed: Missed };
  /** What to record if the message is not delivered. */
  readonly undelivered: Missed;
  /**
   * Whether a problem has got better. That causes no message, but the problem's next turn for the
   * worse does.
   */
  readonly hasEased: boolean;
  readonly pending: PendingChanges;
}

type Change = 'begun' | 'worse' | 'spread' | 'eased' | 'ended';

/** The problems of one code and one subject, with what was last sent about them. */
interface Alert {
  readonly key: string;
  readonly problems: readonly Problem[];
  readonly last: Notice | undefined;
  readonly isCritical: boolean;
  readonly parts: readonly string[];
}

/** Compares the problems with what was sent before, and returns the message that is due. */
export function decideNotification(observation: Observation): Notification {
  const { now } = observation;
  const remaining = Object.entries(observation.notices).filter(
    ([, { isOver, at }]) => !isOver || now - at < rememberedMs,
  );
  const notices = new Map(remaining);
  // Problems are told apart by code and subject, because their texts change with their figures.
  const present = Map.groupBy(observation.problems.filter(isFault), ({ code, subject }) => `${code} ${subject.id}`);
  const keys = [...new Set([...notices.keys(), ...present.keys()])].slice(0, noticesMax);
  const alerts = keys.map((key) => buildAlert(key, present.get(key) ?? [], notices.get(key)));
  const { due, pending } = selectDueChanges(alerts, observation);
  const having = (...changes: readonly Change[]) => [...due].flatMap(([one, is]) => (changes.includes(is) ? one : []));
  // One reminder names all critical problems. The time difference is absolute, because the clock of
  // an earlier leader may have been ahead.
  const standing = alerts.filter((one) => one.isCritical && one.last?.isOver === false && !due.has(one));
  const reminded = standing.some(({ last }) => Math.abs(now - (last?.at ?? now)) >= reminderMs) ? standing : [];
  for (const [alert, change] of due) notices.set(alert.key, updateNotice(alert, change, now));
  for (const { key, last } of reminded) if (last !== undefined) notices.set(key, { ...last, at: now });

  const told = having('begun', 'worse', 'spread').map((one) => [one.key, formatTitle(one)] as const);
  const toldKeys = new Set(told.map(([key]) => key));
  const missed = Object.entries(observation.missed).filter(([key]) => !toldKeys.has(key));
  // A missed problem that is still present will get a message of its own.
  const isAwaited = ([key]: readonly [string, string]) => present.has(key) && notices.get(key)?.isOver !== false;
  const problemsIn = (some: readonly Alert[]) => mergeByCause(worstFirst(some.flatMap(({ problems }) => problems)));
  return {
    begun: problemsIn(having('begun')),
    worse: problemsIn(having('worse', 'spread')),
    lasting: problemsIn(reminded),
    ended: having('ended').map(formatTitle),
    missed: missed.flatMap((one) => (isAwaited(one) ? [] : one[1])),
    delivered: { notices: Object.fromEntries(notices), missed: Object.fromEntries(missed.filter(isAwaited)) },
    undelivered: Object.fromEntries(
      [...new Map([...Object.entries(observation.missed), ...told])].slice(0, noticesMax),
    ),
    hasEased: having('eased').length > 0,
    pending,
  };
}

export function isEmpty({ begun, worse, lasting, ended, missed }: Message): boolean {
  return [begun, worse, lasting, ended, missed].every(({ length }) => length === 0);
}

function buildAlert(key: string, problems: readonly Problem[], last: Notice | undefined): Alert {
  // A second problem with the same code and subject counts as a further part.
  const parts = problems.flatMap((one, at) => one.parts ?? (at === 0 ? [] : `#${at + 1}`)).slice(0, partsMax);
  return { key, problems, last, parts, isCritical: problems.some(({ level }) => level === 'critical') };
}

/** Returns how the alert differs from what was last sent about it. */
function findChange({ problems, last, isCritical, parts }: Alert): Change | undefined {
  // The receiver knows of no such problem.
  if (last === undefined || last.isOver) return problems.length > 0 ? 'begun' : undefined;
  if (problems.length === 0) return 'ended';
  const { isCritical: wasCritical = false, parts: known = [] } = last;
  if (isCritical && !wasCritical) return 'worse';
  // The problem has spread if it has a new part. With a full list of known parts, that cannot be
  // told.
  if (known.length < partsMax && parts.some((part) => !known.includes(part))) return 'spread';
  // The problem has eased if it is no longer critical, or has fewer parts.
  return isCritical !== wasCritical || parts.length < known.length ? 'eased' : undefined;
}

/**
 * Chooses the changes that have lasted long enough, and returns since when each change is pending.
 */
function selectDueChanges(
  alerts: readonly Alert[],
  observation: Observation,
): { due: ReadonlyMap<Alert, Change>; pending: PendingChanges } {
  const { now, monotonic } = observation;
  const pending = new Map<string, number>();
  const ready = alerts.flatMap((alert) => {
    const change = findChange(alert);
    if (change === undefined) return [];
    const since = observation.pending.get(`${alert.key} ${change}`) ?? monotonic;
    pending.set(`${alert.key} ${change}`, since);
    const { isFlapping = false, at = now } = alert.last ?? {};
    const ageMs = monotonic - since;
    // The last message about the problem is too recent.
    if (change === 'spread' && Math.abs(now - at) < spreadingGapMs) return [];
    // The problem has come back before, and may come back again.
    if ((change === 'ended' || change === 'eased') && isFlapping && ageMs < calmMs) return [];
    return ageMs < (change === 'eased' ? lastingMs : joiningMs) ? [] : { alert, change, ageMs };
  });
  // One change that has lasted long enough takes the younger changes into its message. Easing is
  // recorded without a message.
  const hasMessage = ready.some(({ change, ageMs }) => change !== 'eased' && ageMs >= lastingMs);
  const due = ready.filter(({ change }) => hasMessage || change === 'eased');
  return { due: new Map(due.map(({ alert, change }) => [alert, change])), pending };
}

/** Returns what the store keeps of an alert once this change is sent. */
function updateNotice(alert: Alert, change: Change, now: number): Notice {
  const { last, isCritical, parts } = alert;
  const { isOver = false, isFlapping = false, hasEased = false, at = now } = last ?? {};
  const title = formatTitle(alert);
  if (change === 'ended') return { title, at: now, isOver: true, isFlapping };
  if (change === 'eased') return { title, at, isOver: false, isFlapping, isCritical, parts, hasEased: true };
  // Only easing forgets the parts that were sent, so that parts which fail in turn get one message
  // each.
  return {
    title,
    at: now,
    isOver: false,
    isFlapping: isOver || isFlapping || hasEased,
    isCritical: isCritical || last?.isCritical === true,
    parts: [...new Set([...(last?.parts ?? []), ...parts])].slice(0, partsMax),
  };
}

function formatTitle({ key, last, problems: [first] }: Alert): string {
  if (first === undefined) return last?.title ?? key;
  const { kind, name } = first.subject;
  return `${kind === 'cluster' ? kind : `${kind} ${name}`} (${first.code})`;
}
