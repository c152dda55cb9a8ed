/** Plays a list on two builds, and says how it has ended and why. */
import type { AcceptedKind, Pair } from './accepted.ts';
import type { Build } from './build.ts';
import { listFindings } from './checks.ts';
import { type Difference, judgeEndings } from './differences.ts';
import type { Action, List, Outcome } from './list.ts';
import { listServing } from './mixes.ts';
import { type Finding, hasNeverStarted, listRefusals, readTag } from './timeline.ts';

export interface Comparison extends Pair {
  /** Only `worse` and `otherwise` fail. */
  readonly verdict: 'equal' | 'better' | 'accepted' | 'otherwise' | 'worse';
  /** The differences that no accepted kind covers. */
  readonly open: readonly Difference[];
  /** The names of the accepted kinds that cover the others. */
  readonly accepted: readonly string[];
  /** One of those others is an outage. */
  readonly hasAcceptedOutage: boolean;
  /** What the checks of the candidate alone have found. Any of it fails. */
  readonly findings: readonly Finding[];
}

/**
 * Whether a kind may accept the difference. An outage qualifies only if the base serves code whose
 * migration the candidate lacks. A new service that has never started has had no outage.
 */
function isAcceptable({ at, kind, subject }: Difference, { base, candidate }: Pair): boolean {
  if (kind !== 'down' || hasNeverStarted(candidate, at, subject)) return true;
  const [before, now] = [base.outcomes[at], candidate.outcomes[at]];
  const images = listServing(before, before.addresses[subject]?.key ?? subject);
  return images.length > 0 && images.every((image) => readTag(image) > now.schema);
}

export function judgePair(pair: Pair, kinds: readonly AcceptedKind[]): Comparison {
  const { differences, hasGains } = judgeEndings(pair.base, pair.candidate);
  const findKind = (one: Difference) => kinds.find((kind) => isAcceptable(one, pair) && kind.covers(one, pair));
  const open = differences.filter((one) => findKind(one) === undefined);
  const accepted = [...new Set(differences.flatMap((one) => findKind(one)?.name ?? []))];
  const hasAcceptedOutage = differences.some((one) => one.kind === 'down' && !open.includes(one));
  const found = { ...pair, open, accepted, hasAcceptedOutage, findings: listFindings(pair.list, pair.candidate) };
  if (open.length > 0)
    return { ...found, verdict: open.every(({ kind }) => kind === 'otherwise') ? 'otherwise' : 'worse' };
  if (accepted.length > 0) return { ...found, verdict: 'accepted' };
  return { ...found, verdict: hasGains ? 'better' : 'equal' };
}

/** `builds` are the base and the candidate. A candidate alone is its own base, and so meets only its checks. */
export async function compareList(
  list: List,
  builds: readonly Build[],
  kinds: readonly AcceptedKind[],
): Promise<Comparison> {
  const [base, candidate = base] = await Promise.all(builds.map((build) => build.findEnding(list)));
  return judgePair({ list, base, candidate }, kinds);
}

function describeAddresses({ 'x-routes': routes = [], ports = [] }): string {
  const names = [...routes.map(({ port, auth }) => `route:${port}${auth ? ' with auth' : ''}`), ...ports];
  return names.length > 0 ? ` (${names.join(', ')})` : '';
}

function describeAction(action: Action): string {
  switch (action.does) {
    case 'run':
      return `${action.line}${action.stdin ? ` <<< ${action.stdin}` : ''}`;
    case 'deploy':
      return [
        'stack deploy',
        action.flags,
        ...Object.entries(action.changes).map(([key, entry]) => `${key}=${entry.image}${describeAddresses(entry)}`),
      ].join(' ');
    case 'update':
      return `service update ${action.flags} shop_${action.key}`;
    case 'deny':
      return `one node is denied ${action.image ?? 'nothing'}`;
    case 'write':
      return `the project's password is ${action.password}`;
    case 'refuse':
      return `${action.part} crashes ${action.keys.length > 1 ? 'all' : action.keys}${action.isPassing ? ' until a mend' : ''}`;
    case 'wait':
      return `wait ${action.seconds} s`;
    default:
      return action.does;
  }
}

function describeOutcome(outcome: Outcome): string {
  const { code, seconds, serving, schema, harms, images, rollback } = outcome;
  const services = Object.entries(serving).map(([key, parts]) => (parts.includes(':') ? parts : `${key} ${parts}`));
  const unseen = Object.entries(images).filter(
    ([key, image]) => key !== 'db' && !listServing(outcome, key).includes(image),
  );
  const specs = rollback === undefined ? [] : unseen.map(([key, image]) => `${key} has ${image}`);
  const refusals = listRefusals(outcome).map((flag) => ` and a refusal that asked for ${flag}`);
  const exit = `exit ${code} after ${seconds} s${refusals.join('')}`;
  const addresses = Object.entries(outcome.addresses).flatMap(([name, { key, isServed, needsPassword }]) =>
    key === undefined ? [] : `${name} to ${key}${needsPassword ? ' with auth' : ''}${isServed ? '' : ' unanswered'}`,
  );
  return [exit, ...services, ...addresses, `schema ${schema}`, ...harms, ...specs].join(', ');
}

/** Describes the stack's services, with what sets each apart from those of other lists. */
function describeServices({ services }: List): string[] {
  return Object.entries(services).map(([key, { restart, depends_on = {}, secrets, deploy = {}, ...rest }]) => {
    const needs = Object.entries(depends_on).map(
      ([other, { condition, required }]) => `${required === false ? 'may need' : 'needs'} ${other} (${condition})`,
    );
    const { order, failure_action } = deploy.update_config ?? {};
    const facts = [
      deploy.mode,
      deploy.replicas !== undefined && `replicas ${deploy.replicas}`,
      restart && `restart ${restart}`,
      secrets && 'password',
      rest.volumes && 'volume',
      key === 'web' &&
        order &&
        `${order}, failure_action ${failure_action}, deadline ${rest['x-progress-deadline'] ?? 'default'}`,
    ];
    return `  ${[key + describeAddresses(rest), ...facts.filter(Boolean), ...needs].join(', ')}`;
  });
}

/** Prints the stack, the commands, and after each step the outcome, or both if they differ. */
export function describeComparison({ list, base, candidate, open, findings }: Comparison): string {
  const steps = list.steps.flatMap(({ actions }, at) => {
    const [before, now] = [base, candidate].map(({ outcomes, failure }) =>
      at < outcomes.length ? describeOutcome(outcomes[at]) : at === outcomes.length ? failure : 'not played',
    );
    const found = [...open, ...findings]
      .filter((one) => one.at === at)
      .map(({ kind, check, subject, text }) => [kind ?? check, subject ?? text].filter(Boolean).join(': '));
    return [
      `  ${at + 1}. ${actions.map(describeAction).join('; ')}`,
      ...(before === now
        ? [`       ${base === candidate ? 'then' : 'both'}: ${now}`]
        : [`       base: ${before}`, `        now: ${now}`]),
      ...(found.length > 0 ? (candidate.outcomes[at]?.rollback?.told ?? []).map((line) => `       said: ${line}`) : []),
      ...(found.length > 0 ? [`         => ${found.join('; ')}`] : []),
    ];
  });
  return [...describeServices(list), ...(list.looksUp ? ['  images are looked up'] : []), ...steps].join('\n');
}
