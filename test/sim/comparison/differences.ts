/**
 * Judges how a list has ended on the candidate against how it has ended on the base. It knows
 * no rule of deploys or rollbacks, only what any user would call worse.
 */
import { down, type Ending, type Outcome } from './list.ts';
import { listRefusals } from './timeline.ts';

/** A command may take this much longer, since releases differ in when they look. */
const slackSeconds = 60;

export interface Difference {
  /** The index of the step after which it shows. */
  readonly at: number;
  /**
   * - `down`: a service or job is down that the base has up, stopped or at 0 replicas, or an address does not answer.
   * - `harm`: code starts before its migration, or a migration runs unneeded or without its database.
   *   Or the route lacks a password that it has on the base.
   * - `failure`: a command hangs, or an invariant of the simulator is broken.
   * - `exit 1`: a command fails that succeeds on the base, and no outage explains that.
   * - `exit 0`: a command succeeds that fails on the base, and leaves a further service down.
   * - `slow`: a step takes a minute longer.
   * - `refusal`: a command needs a flag that it does not need on the base.
   * - `otherwise`: another image, password, address, schema or exit code, which nothing better explains.
   */
  readonly kind: 'down' | 'harm' | 'failure' | 'exit 1' | 'exit 0' | 'slow' | 'refusal' | 'otherwise';
  /** The service, the harm, the flag, `route`, `port`, `schema` or `exit code`. */
  readonly subject?: string;
}

/** These kinds concern the application, and the others only a command. */
const lastingKinds: readonly Difference['kind'][] = ['down', 'harm', 'failure'];

function hasOutage({ serving, addresses }: Outcome): boolean {
  const isClosed = ({ key, isServed }) => !isServed && serving[key]?.includes(':');
  return Object.values(serving).includes(down) || Object.values(addresses).some(isClosed);
}

/** Lists the addresses that differ by more than what their service's own state explains. */
function listChangedAddresses(one: Outcome, other: Outcome): string[] {
  return Object.entries(one.addresses).flatMap(([name, { key, isServed, needsPassword }]) => {
    const second = other.addresses[name];
    const followsService = [one, other].some(({ serving }) => !serving[key]?.includes(':'));
    const isSame = key === second.key && needsPassword === second.needsPassword;
    return isSame && (isServed === second.isServed || followsService) ? [] : name;
  });
}

/** Lists the services and addresses that serve differently, and `schema` if that differs. */
function listChanged(one: Outcome, other: Outcome): string[] {
  const keys = Object.keys({ ...one.serving, ...other.serving });
  const services = keys.filter((key) => one.serving[key] !== other.serving[key]);
  return [...services, ...listChangedAddresses(one, other), ...(one.schema === other.schema ? [] : ['schema'])];
}

function listLossesOfStep(base: Outcome, candidate: Outcome, at: number): Difference[] {
  const changed = listChanged(base, candidate);
  // An address that leads to a service which the user has turned off is no more down than that service.
  const isClosed = (name: string) => {
    const { key, isServed } = candidate.addresses[name] ?? {};
    return base.addresses[name]?.isServed && !isServed && !['stopped', 'zero'].includes(candidate.serving[key]);
  };
  const lost = changed.filter((key) => (candidate.serving[key] === down && key in base.serving) || isClosed(key));
  const harms = candidate.harms.filter((harm) => !base.harms.includes(harm));
  const { route } = candidate.addresses;
  if (base.addresses.route.needsPassword && route.key && !route.needsPassword) harms.push('route without its password');
  const refusals = listRefusals(candidate).filter((flag) => !listRefusals(base).includes(flag));
  const losses: Difference[] = [
    ...lost.map((subject) => ({ at, kind: 'down', subject }) as const),
    ...harms.map((subject) => ({ at, kind: 'harm', subject }) as const),
    ...refusals.map((subject) => ({ at, kind: 'refusal', subject }) as const),
  ];
  const isExplained = changed.length > 0 && (hasOutage(base) || hasOutage(candidate));
  if (base.code === 0 && candidate.code !== 0 && !isExplained) losses.push({ at, kind: 'exit 1' });
  if (base.code !== 0 && candidate.code === 0 && lost.length > 0) losses.push({ at, kind: 'exit 0' });
  if (candidate.seconds > base.seconds + slackSeconds) losses.push({ at, kind: 'slow' });
  return losses;
}

/** Lists what is worse on the candidate, over the steps that the base has ended. */
function listLosses(base: Ending, candidate: Ending): Difference[] {
  return base.outcomes.slice(0, candidate.outcomes.length + 1).flatMap((outcome, at) => {
    const other = candidate.outcomes[at];
    return other === undefined ? [{ at, kind: 'failure' } as const] : listLossesOfStep(outcome, other, at);
  });
}

/**
 * Finds the first step that ends otherwise without being better or worse. Once the application has
 * fared better or worse, the two builds are in different states, and later steps have to differ.
 */
function listUnexplained(base: Ending, candidate: Ending, judged: readonly Difference[]): Difference[] {
  for (const [at, outcome] of base.outcomes.entries()) {
    if (judged.some((one) => one.at === at && lastingKinds.includes(one.kind))) break;
    const other = candidate.outcomes[at];
    const subjects = other === undefined ? [] : listChanged(outcome, other);
    if (other !== undefined && outcome.code !== other.code && !judged.some((one) => one.at === at))
      subjects.push('exit code');
    if (subjects.length > 0) return subjects.map((subject) => ({ at, kind: 'otherwise', subject }));
  }
  return [];
}

export interface Judgement {
  /** What is worse or otherwise, in the order of the steps. */
  readonly differences: readonly Difference[];
  readonly hasGains: boolean;
}

export function judgeEndings(base: Ending, candidate: Ending): Judgement {
  const [losses, gains] = [listLosses(base, candidate), listLosses(candidate, base)];
  const differences = [...losses, ...listUnexplained(base, candidate, [...losses, ...gains])];
  return { differences: differences.sort((one, other) => one.at - other.at), hasGains: gains.length > 0 };
}
