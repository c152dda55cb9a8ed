/**
 * The differences from the last release that are intended. Each is a kind of case, never a seed.
 * Empty this list after a release, which then has them itself.
 */
import { type Difference, slackSeconds } from './differences.ts';
import type { Ending, List, Step } from './list.ts';

/** One list, played on both builds. */
export interface Pair {
  readonly list: List;
  readonly base: Ending;
  readonly candidate: Ending;
}

export interface AcceptedKind {
  readonly name: string;
  /** Why the new result is the right one. */
  readonly reason: string;
  /** Words of the changelog's line about it. */
  readonly changelog: string;
  covers(difference: Difference, pair: Pair): boolean;
}

/** Lists the tags of the images that serve in the service after a step. */
function listTags({ outcomes }: Ending, at: number, key: string): number[] {
  return [...(outcomes[at]?.serving[key] ?? '').matchAll(/:(\d+)/g)].map(([, tag]) => Number(tag));
}

function rollsBack({ actions }: Step): boolean {
  return actions.some((action) => /rollback/.test(action.line ?? action.flags ?? ''));
}

/** Whether the service has gone back to older code with the present password, while the base's rollback has failed. */
function isRollbackWithPassword({ at, kind, subject }: Difference, { list, base, candidate }: Pair): boolean {
  const earlier = list.steps.slice(0, at);
  const password = earlier.flatMap(({ actions }) => actions).findLast(({ does }) => does === 'write')?.password;
  const [tag] = listTags(candidate, at, subject);
  return (
    kind === 'otherwise' &&
    rollsBack(list.steps[at]) &&
    earlier.some((step) => step.kind === 'rotation that crashes the worker') &&
    base.outcomes[at].code !== 0 &&
    candidate.outcomes[at].serving[subject] === `${subject}:${tag} ${password}` &&
    listTags(base, at, subject).some((other) => other > tag)
  );
}

/** Whether an unchanged password has given the service a release, on the base only, that it had never had in full. */
function isShipped(at: number, key: string, { list, base, candidate }: Pair): boolean {
  const tags = `${listTags(base, at, key)}`;
  return (
    list.steps[at].kind === 'unchanged password' &&
    /^\d+$/.test(tags) &&
    tags !== '1' &&
    base.outcomes.slice(0, at).every((_, earlier) => `${listTags(base, earlier, key)}` !== tags) &&
    candidate.outcomes[at]?.serving[key] === candidate.outcomes[at - 1]?.serving[key]
  );
}

/** Whether the difference concerns a service that only the base has shipped, and that differs ever since. */
function isUnshipped({ at, kind, subject }: Difference, pair: Pair): boolean {
  const { base, candidate } = pair;
  if (kind === 'harm' || kind === 'failure' || kind === 'slow') return false;
  const differs = (step: number, key: string) =>
    base.outcomes[step].serving[key] !== candidate.outcomes[step].serving[key];
  const isBehind = (step: number, key: string): boolean =>
    step >= 0 && differs(step, key) && (isShipped(step, key, pair) || isBehind(step - 1, key));
  const keys = Object.keys(base.outcomes[at].serving);
  return (keys.includes(subject) ? [subject] : keys).some((key) => isBehind(at, key));
}

/** Whether a scaling fails on both builds, after a rollback that has waited out its deadline on the base only. */
function isScalingWithoutHold({ at, kind }: Difference, { list, base, candidate }: Pair): boolean {
  const hasStalled = (step: Step, earlier: number) =>
    rollsBack(step) && base.outcomes[earlier].seconds > candidate.outcomes[earlier].seconds + slackSeconds;
  return (
    kind === 'slow' &&
    list.steps[at].kind === 'scale' &&
    base.outcomes[at].code !== 0 &&
    list.steps.slice(0, at).some(hasStalled)
  );
}

/**
 * Whether the job is down after these, in this order: the rollback of a failed migration, a rotation
 * that crashes the worker, and another rollback before the job has run with that password.
 */
function isJobWithoutPassword({ at, kind, subject }: Difference, { list }: Pair): boolean {
  const steps = list.steps.slice(0, at);
  const findFrom = (from: number, holds: (step: Step) => boolean) =>
    from < 0 ? -1 : steps.findIndex((step, index) => index >= from && holds(step));
  const failsMigration = ({ actions }: Step) =>
    actions.some(({ keys, changes }) => `${keys}` === 'migrate' || changes?.migrate?.image.startsWith('bad:'));
  const takenBack = findFrom(findFrom(0, failsMigration), rollsBack);
  const rotated = findFrom(takenBack, (step) => step.kind === 'rotation that crashes the worker');
  const next = steps[findFrom(rotated, (step) => rollsBack(step) || step.kind === 'night')];
  return kind === 'down' && subject === 'cron' && next !== undefined && rollsBack(next);
}

/** Whether a deploy with a one-time service stays, which the base has taken back for that service's exit with 0. */
function isDeployOfOneTimeService({ at, kind, subject }: Difference, { list, base, candidate }: Pair): boolean {
  const deploy = list.steps[at].actions.find(({ flags }) => flags === '--rollback-on-failure');
  const image = deploy?.changes[subject]?.image;
  return (
    kind === 'otherwise' &&
    deploy?.changes.setup !== undefined &&
    base.outcomes[at].code !== 0 &&
    candidate.outcomes[at].code === 0 &&
    (subject === 'schema' || candidate.outcomes[at].serving[subject]?.startsWith(`${image} `))
  );
}

/** Whether an unchanged password exits with 1 beside the pause of the last deploy, which has failed on both builds. */
function isBesidePausedRelease({ at, kind }: Difference, { list, base, candidate }: Pair): boolean {
  const deployAt = list.steps
    .slice(0, at)
    .findLastIndex(({ actions }) => actions.some(({ does }) => does === 'deploy'));
  const hasFailed = deployAt >= 0 && [base, candidate].every(({ outcomes }) => outcomes[deployAt].code !== 0);
  return kind === 'exit 1' && list.steps[at].kind === 'unchanged password' && hasFailed;
}

export const acceptedKinds: readonly AcceptedKind[] = [
  {
    name: 'a rollback keeps a working password',
    reason: 'It reaches the old code. On 0.7.0 it brought a revoked password back, and paused on the new code.',
    changelog: 'A rollback keeps the password with which the service has served',
    covers: isRollbackWithPassword,
  },
  {
    name: 'an unchanged password ships no release',
    reason: 'Nobody has asked for that release again. The command exits with 1, and names the one that resumes it.',
    changelog: 'with unchanged content no longer ship a paused release',
    covers: isUnshipped,
  },
  {
    name: 'an unchanged password resumes no paused release that has recovered',
    reason: 'The same code serves on both builds. The update stays paused, as other waiting commands also report.',
    changelog: 'They leave it paused, and exit with 1',
    covers: isBesidePausedRelease,
  },
  {
    name: 'scaling tries the code that a rollback has freed',
    reason:
      'If its tasks crash, it waits for them as for any others. On 0.7.0 it failed at once, on a hold that was left.',
    changelog: 'a dependant that was stopped or scaled to 0 starts on the release that the others run',
    covers: isScalingWithoutHold,
  },
  {
    name: 'a job that has not run gives up a password that crashed another service',
    reason: '0.7.0 does the same, unless a failed migration has left the job stuck. The rollback says so.',
    changelog: 'A scheduled job that has not run with that password gives it up',
    covers: isJobWithoutPassword,
  },
  {
    name: 'a one-time service that succeeds fails no deploy',
    reason: 'The release works, and serves. On 0.7.0 the exit with 0 counted as a failure, and rolled the deploy back.',
    changelog: 'The update of a one-time service',
    covers: isDeployOfOneTimeService,
  },
];
