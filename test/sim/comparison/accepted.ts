/**
 * The differences from the last release that are intended. Each is a kind of case, never a seed.
 * Empty this list after a release, which then has them itself.
 */
import type { Difference } from './differences.ts';
import { findRightTarget, lacksEarlierDeploy } from './lineage.ts';
import { type Action, down, type Ending, type List, type Outcome } from './list.ts';
import { asksForCode, hasRelease, isNamed, listFiles, listServing } from './mixes.ts';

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

/**
 * Finds the last rollback up to a step. Undefined: somebody has asked for code since. No list changes
 * the scheduled job by hand, and only a night shows its code, so for that `subject` only deploys count.
 */
function findRollback({ list, candidate }: Pair, at: number, subject?: string): number | undefined {
  const ends = (action: Action) => (subject === 'cron' ? action.does === 'deploy' : asksForCode(action));
  for (let step = at; step >= 0; step--) {
    if (candidate.outcomes[step]?.rollback !== undefined) return step;
    if (list.steps[step].actions.some(ends)) break;
  }
  return undefined;
}

function readPassword({ serving }: Outcome, key: string): string | undefined {
  return serving[key]?.split(' ')[1];
}

/** Whether the service serves just this image, with the password that it has on the base or had before the step. */
function servesImage({ base, candidate }: Pair, at: number, key: string, image: string): boolean {
  const passwords = [base.outcomes[at], ...candidate.outcomes.slice(0, at).slice(-1)].map((one) =>
    readPassword(one, key),
  );
  return passwords.some((password) => candidate.outcomes[at].serving[key] === `${image} ${password}`);
}

/** Whether a service serves other code than on the base, because it has returned to the right deploy with all others. */
function isOnWholeDeploy({ at, kind, subject }: Difference, pair: Pair): boolean {
  const { list, base, candidate } = pair;
  const step = findRollback(pair, at, subject);
  const release = step === undefined ? undefined : findRightTarget(list, candidate, step);
  if (kind !== 'otherwise' || release === undefined) return false;
  const [before, now] = [base.outcomes[at], candidate.outcomes[at]];
  // The command waits for what it has changed, and one of those is down on both builds.
  if (subject === 'exit code')
    return Object.keys(now.faults).some((key) => now.serving[key] === down && before.serving[key] === down);
  const image = isNamed(candidate.outcomes[step].rollback, subject) ? now.images[subject] : release[subject];
  return `${listServing(before, subject)}` !== image && servesImage(pair, at, subject, image);
}

/** Returns the replicas that the commands before the step `end` have asked for last. */
function findAskedSize({ services, steps }: List, end: number, key: string): number {
  const last = steps
    .slice(0, end)
    .flatMap(({ actions }) => actions)
    .findLast(({ does, line }) => does === 'deploy' || line?.startsWith(`service scale shop_${key}=`));
  return last?.does === 'run' ? Number(last.line.split('=')[1]) : (services[key]?.deploy?.replicas ?? 1);
}

/** Whether a service has returned to the right deploy with the 0 replicas that it had when it left that deploy. */
function isIdleAsInDeploy({ at, kind, subject }: Difference, pair: Pair): boolean {
  const { list, candidate } = pair;
  const step = findRollback(pair, at);
  const image = step === undefined ? undefined : findRightTarget(list, candidate, step)?.[subject];
  if (kind !== 'otherwise' || image === undefined) return false;
  const { serving, images } = candidate.outcomes[at];
  const left = candidate.outcomes.slice(0, step).findLastIndex((one) => one.images[subject] === image) + 1;
  // A size that the user has set after the last deploy may stay.
  const isAsDeployed = findAskedSize(list, at + 1, subject) === (list.services[subject]?.deploy?.replicas ?? 1);
  return (
    serving[subject] === 'zero' && images[subject] === image && findAskedSize(list, left, subject) === 0 && isAsDeployed
  );
}

/**
 * Whether the schema is as it was at a right rollback, and enough for its release. The base has run a
 * later migration since, for a service that it had left on later code.
 */
function isSchemaOfDeploy({ at, kind, subject }: Difference, pair: Pair): boolean {
  const { list, base, candidate } = pair;
  const step = findRollback(pair, at);
  const release = step === undefined ? undefined : findRightTarget(list, candidate, step);
  if (kind !== 'otherwise' || subject !== 'schema' || release === undefined) return false;
  const [before, now] = [base.outcomes[at], candidate.outcomes[at]];
  const readNewest = (images: object): number =>
    Math.max(...Object.entries(images).map(([key, image]) => (key === 'migrate' ? 0 : Number(image.split(':')[1]))));
  return (
    now.schema === candidate.outcomes[step].schema &&
    now.schema >= readNewest(release) &&
    before.schema > now.schema &&
    before.schema === readNewest(before.images)
  );
}

/**
 * Whether a service serves what it had before a failed deploy, like all others, because the rollback
 * has said that it cannot choose one deploy.
 */
function isAsBeforeDeploy({ at, kind, subject }: Difference, pair: Pair): boolean {
  const step = findRollback(pair, at, subject);
  if (kind !== 'otherwise' || step === undefined) return false;
  const outcome = pair.candidate.outcomes[step];
  const { told, from: specs } = outcome.rollback;
  // A service whose earlier update had failed gets the code that it still served.
  const listServed = (key: string) => listServing(pair.candidate.outcomes[step - 1] ?? outcome, key);
  // Only a night shows the code of the scheduled job. It waits for the same migration as `web`.
  const served = (key: string) =>
    key === 'cron' && listServed('web').length === 1 && specs.cron === specs.web.replace('web', 'tick')
      ? [listServed('web')[0].replace('web', 'tick')]
      : listServed(key);
  const from = Object.fromEntries(
    Object.entries(specs).map(([key, image]) => [key, served(key).length === 1 ? served(key)[0] : image]),
  );
  return (
    told.some((line) => /^Not undone: deploy \d+ has served only in part/.test(line)) &&
    hasRelease(outcome, outcome.rollback, from, false) &&
    `${listServing(pair.base.outcomes[at], subject)}` !== from[subject] &&
    servesImage(pair, at, subject, from[subject])
  );
}

/**
 * Whether a service that has never served is down because its migration has not run. A rollback has
 * taken their release back and has named the service, and the base has run that migration after it.
 */
function isAddedWithoutMigration({ at, kind, subject }: Difference, { list, base, candidate }: Pair): boolean {
  const outcomes = candidate.outcomes.slice(0, at + 1);
  if (kind !== 'down' || outcomes.some((one) => listServing(one, subject).length > 0)) return false;
  const [image] = listServing(base.outcomes[at], subject);
  const needed = Number(image?.split(':')[1]);
  const step = outcomes.findLastIndex(
    ({ images, rollback }) =>
      images[subject] === image &&
      rollback?.told.some((line) => line.startsWith(`Not undone: shop_${subject} is new, and stays`)),
  );
  const hasBeenDeployed = (later: number) =>
    list.steps[later].actions.some(({ does }) => does === 'deploy') && base.outcomes[later].code === 0;
  return (
    step >= 0 &&
    outcomes.every((_, later) => later <= step || !hasBeenDeployed(later)) &&
    outcomes[at].schema < needed &&
    base.outcomes[at].schema === needed
  );
}

/** Whether the rollback of a step has refused because no earlier deploy has worked, which is true, and has changed nothing. */
function isRightlyRefused({ list, candidate }: Pair, at: number): boolean {
  const { images, rollback } = candidate.outcomes[at] ?? {};
  return (
    rollback?.told.some((line) => line.includes('has no earlier deploy that has worked')) === true &&
    JSON.stringify(images) === JSON.stringify(rollback.from) &&
    lacksEarlierDeploy(list, candidate, at)
  );
}

function isRefusalAtFirstDeploy({ at, kind, subject }: Difference, pair: Pair): boolean {
  const step = findRollback(pair, at);
  if (step === undefined || !isRightlyRefused(pair, step)) return false;
  if (kind === 'exit 1' || subject === 'exit code') return step === at;
  return kind === 'otherwise' && servesImage(pair, at, subject, pair.candidate.outcomes[step].images[subject]);
}

/** Returns the password in the spec of a service, if the service crashes with it. */
function readBadPassword(outcome: Outcome | undefined, key: string): string | undefined {
  return outcome?.faults[key]?.match(/^\w+$/)?.[0];
}

/**
 * Whether a service is down on a password that crashes it, and that a refused rollback has left.
 * Its update stays paused after a mend, which later commands report while it is down on both builds.
 */
function isPasswordAfterRefusal({ at, kind, subject }: Difference, pair: Pair): boolean {
  const step = findRollback(pair, at);
  if (step === undefined || !isRightlyRefused(pair, step)) return false;
  const [then, now] = [pair.candidate.outcomes[step], pair.candidate.outcomes[at]];
  const left = Object.keys(then.faults).filter((key) => readBadPassword(then, key) !== undefined);
  const hasKept = (key: string) => now.faults[key] === then.faults[key];
  const isDownOnBoth = (key: string) => [now, pair.base.outcomes[at]].every(({ serving }) => serving[key] === down);
  if (kind === 'down') return left.includes(subject) && hasKept(subject);
  return (kind === 'exit 1' && left.some(isDownOnBoth)) || (['exit 1', 'slow'].includes(kind) && left.some(hasKept));
}

/**
 * Whether a service is down on a revoked password, because a rollback has said that it takes the
 * later one from it. That one has crashed code, and the service has never served with it.
 */
function isOnEarlierPassword({ at, kind, subject }: Difference, { list, candidate: { outcomes } }: Pair): boolean {
  const hasReturned = (key: string): boolean => {
    const old = readBadPassword(outcomes[at], key);
    const told = new RegExp(`content that the rollback removed from [^.]*\\bshop_${key}\\b`);
    const step = outcomes.findLastIndex(
      (one, step) => step <= at && one.rollback?.told.some((line) => told.test(line)),
    );
    const actions = list.steps.slice(0, step + 1).flatMap((one) => one.actions);
    const later = actions.findLast(({ does }) => does === 'write')?.password;
    const before = outcomes.slice(0, step);
    // A service may return from the password by itself within the step, which then fails.
    const hasCrashedCode = ({ code, faults }: Outcome, earlier: number): boolean =>
      Object.values(faults).includes(later) ||
      (code === 1 && list.steps[earlier].actions.some(({ does, part }) => does === 'refuse' && part === later));
    return (
      old !== undefined &&
      step >= 0 &&
      outcomes[at].serving[key] === down &&
      old !== later &&
      !list.steps.slice(step + 1, at + 1).some((one) => one.actions.some(({ does }) => does === 'deploy')) &&
      before.some(hasCrashedCode) &&
      !before.some((one) => readPassword(one, key) === later)
    );
  };
  return kind === 'down' ? hasReturned(subject) : kind === 'slow' && Object.keys(outcomes[at].faults).some(hasReturned);
}

/** Whether a deploy has brought its release although one node is denied an image, where the base has failed. */
function isKeptBesideDeniedNode({ at, kind, subject }: Difference, pair: Pair): boolean {
  const { list, base, candidate } = pair;
  const release = listFiles(list, at).at(-1);
  const now = candidate.outcomes[at];
  return (
    kind === 'otherwise' &&
    list.steps[at].actions.some(({ does }) => does === 'deny') &&
    base.outcomes[at].code === 1 &&
    now.code === 0 &&
    Object.keys(release).every((key) => now.images[key] === release[key]) &&
    servesImage(pair, at, subject, release[subject])
  );
}

/** Whether the step that gives the worker a second replica on its volume has failed, and has left the worker as it was. */
function isSecondReplica({ at, kind, subject }: Difference, { list, candidate }: Pair): boolean {
  const [before, now] = [candidate.outcomes[at - 1]?.serving.worker ?? 'worker:1 first', candidate.outcomes[at]];
  const { actions } = list.steps[at];
  return (
    list.services.worker.volumes !== undefined &&
    actions.some(({ line }) => line === 'service scale shop_worker=2') &&
    (kind === 'exit 1' || (kind === 'otherwise' && ['worker', 'exit code'].includes(subject))) &&
    now.code === 1 &&
    // The command may come during a deploy, which goes on.
    (now.serving.worker === before || (actions.some(asksForCode) && kind === 'exit 1'))
  );
}

export const acceptedKinds: readonly AcceptedKind[] = [
  {
    name: 'a rollback returns all services to one deploy',
    reason: 'It is the last that has worked on the way to the present one. 0.8.0 left a mix, or changed nothing.',
    changelog: 'returns all services to the last deploy that has worked',
    covers: isOnWholeDeploy,
  },
  {
    name: 'a rollback starts no service that was idle in its deploy',
    reason:
      'It had 0 replicas when the next deploy began. 0.8.0 returned it to a later release, and to its size there.',
    changelog: 'returns all services to the last deploy that has worked',
    covers: isIdleAsInDeploy,
  },
  {
    name: 'a rollback of all services leaves their migration unneeded',
    reason: 'No code of its release is left. 0.8.0 ran it for a service that it had not rolled back.',
    changelog: 'returns all services to the last deploy that has worked',
    covers: isSchemaOfDeploy,
  },
  {
    name: 'an automatic rollback that cannot choose a deploy undoes only its own',
    reason: 'Each service has what it had before that deploy. 0.8.0 sent a scheduled job further back.',
    changelog: 'returns each service to what it had before the failed deploy',
    covers: isAsBeforeDeploy,
  },
  {
    name: 'a rollback runs no migration for a service that its deploy added',
    reason: 'That service has never served. 0.8.0 ran the rejected migration for it, under the old code.',
    changelog: 'A service that the undone deploy added does not keep its failed migration going',
    covers: isAddedWithoutMigration,
  },
  {
    name: 'a rollback without an earlier deploy fails',
    reason: 'It changes nothing, and says so. 0.8.0 undid the last deploy once more, and exited with 0.',
    changelog: 'If no earlier deploy has worked, it changes nothing and exits with 1',
    covers: isRefusalAtFirstDeploy,
  },
  {
    name: 'a rollback that fails takes back no password',
    reason: 'A rotation is no deploy. On 0.8.0, a repeated rollback gave up a password that had crashed code since.',
    changelog: 'It then takes back no `secret update` either',
    covers: isPasswordAfterRefusal,
  },
  {
    name: 'a rollback gives up a password that has crashed code',
    reason: 'Nothing tells it from a typo. 0.8.0 kept it if it was set before the undone deploy.',
    changelog: 'gives up a `secret update` that has crashed code',
    covers: isOnEarlierPassword,
  },
  {
    name: 'a release stays although one node is denied its image',
    reason: 'The other node runs it. The client of 0.8.0 gave up before that node was tried.',
    changelog: 'A release is not rolled back because one node is denied its image',
    covers: isKeptBesideDeniedNode,
  },
  {
    name: 'a second replica on a volume is refused',
    reason: 'Its files would be split between the nodes. The error names the key that allows it.',
    changelog: 'A second replica on a writable local volume is refused',
    covers: isSecondReplica,
  },
];
