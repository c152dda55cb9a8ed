/** When a route has too many answers with 5xx. All proxies count together. */

export const errorWindowMs = 5 * 60_000;
export const errorPercentMax = 5;
/** The fewest answers that are judged. Among fewer, one visitor could cause a warning. */
const answersMin = 100;

/** How a route has answered in the last `errorWindowMs`, while its service had a task. */
export interface RouteTally {
  readonly serviceId: string;
  /** As `routeAddress` gives it. */
  readonly address: string;
  readonly answers: number;
  /** The answers with 5xx. */
  readonly errors: number;
}

/** The cluster's record of a route that has too many errors. */
export interface FailingRoute extends Pick<RouteTally, 'serviceId' | 'address'> {
  /** When the leader found that, ms since the epoch. */
  readonly since: number;
}

/** Returns a key that changes when another service gets the route. */
export function getTallyKey({ serviceId, address }: Pick<RouteTally, 'serviceId' | 'address'>): string {
  return `${serviceId} ${address}`;
}

/** Adds up the tallies of each route. */
export function sumTallies(tallies: Iterable<RouteTally>): readonly RouteTally[] {
  const sums = new Map<string, RouteTally>();
  for (const tally of tallies) {
    const key = getTallyKey(tally);
    const { answers = 0, errors = 0 } = sums.get(key) ?? {};
    const { serviceId, address } = tally;
    sums.set(key, { serviceId, address, answers: answers + tally.answers, errors: errors + tally.errors });
  }
  return [...sums.values()];
}

export function hasTooManyErrors({ answers, errors }: RouteTally): boolean {
  return answers >= answersMin && 100 * errors > errorPercentMax * answers;
}
