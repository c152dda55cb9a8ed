/** Recognizes the differences that `accepted.ts` lists. Each function checks the outcome that it accepts. */
import { isDeepStrictEqual } from 'node:util';
import type { Pair } from './accepted.ts';
import type { Difference } from './differences.ts';
import { type Command, down, type Ending } from './list.ts';
import { listServing } from './mixes.ts';
import { hasNeverStarted, type InStep, listCommands, listEvents, readTag } from './timeline.ts';

/** A request for an image that a service has never got. */
interface Dropped extends InStep<Command> {
  readonly key: string;
  readonly image: string;
}

function readAskedImage({ file, line }: Command, key: string): string | undefined {
  return file?.[key]?.image ?? new RegExp(`--image (\\S+) shop_${key}$`).exec(line)?.[1];
}

function getSchemaBefore({ outcomes }: Ending, step: number): number {
  return outcomes[step - 1]?.schema ?? 1;
}

/** Whether the command has failed. A detached one has if its deploy has, or the migration before it. */
function hasFailed(ending: Ending, { step, code, line, file, before }: InStep<Command>): boolean {
  if (!line.includes(' -d')) return code !== 0;
  if (file !== undefined) return ending.outcomes[step].history[0].Outcome.includes('failed');
  return readTag(before.migrate.image) > getSchemaBefore(ending, step);
}

/** Lists what the candidate has dropped up to a step. */
function listDropped({ candidate }: Pair, at: number): Dropped[] {
  const failed = listCommands(candidate).filter((one) => one.step <= at && hasFailed(candidate, one));
  const events = listEvents(candidate).filter(({ step }) => step <= at);
  return failed.flatMap((command) =>
    Object.keys(command.before).flatMap((key) => {
      const image = readAskedImage(command, key);
      const hasGot = command.after[key].image === image || events.some((one) => one.key === key && one.image === image);
      return image === undefined || hasGot ? [] : { ...command, key, image };
    }),
  );
}

/** Whether the service serves some of these images and no other, with the password that it has on the base. */
function servesOnly({ base, candidate }: Pair, at: number, key: string, images: readonly string[]): boolean {
  const [, password] = base.outcomes[at].serving[key]?.split(' ') ?? [];
  const containers = candidate.outcomes[at].serving[key]?.split(' + ') ?? [''];
  return containers.every((parts) => images.some((image) => parts === `${image} ${password}`));
}

/** Lists the images that the service had in its spec or served before a command. */
function listImagesBefore({ candidate }: Pair, { step, before, key }: Dropped): string[] {
  return [before[key].image, ...(step === 0 ? [] : listServing(candidate.outcomes[step - 1], key))];
}

/** Whether the base has shipped a dropped image or run its migration, and the candidate has what it had. */
export function staysOut({ at, kind, subject }: Difference, pair: Pair): boolean {
  if (kind !== 'otherwise') return false;
  const [before, now] = [pair.base.outcomes[at], pair.candidate.outcomes[at]];
  const shipped = listDropped(pair, at).filter(({ key, image }) => listServing(before, key).includes(image));
  if (subject !== 'schema')
    return shipped.some((one) => one.key === subject && servesOnly(pair, at, subject, listImagesBefore(pair, one)));
  const isUnchanged = now.schema === getSchemaBefore(pair.candidate, at);
  return isUnchanged && now.schema < before.schema && shipped.some(({ image }) => readTag(image) === before.schema);
}

/** Whether a new service has not started, since the last command that asked for its image has failed at a migration. */
export function staysUnstarted({ at, kind, subject }: Difference, { base, candidate }: Pair): boolean {
  if (kind !== 'down' || !hasNeverStarted(candidate, at, subject)) return false;
  const last = listCommands(candidate).findLast((one) => one.step <= at && readAskedImage(one, subject));
  if (last === undefined || !hasFailed(candidate, last)) return false;
  const image = readAskedImage(last, subject);
  const hasLackedMigration = readTag(image) > candidate.outcomes[last.step].schema;
  return hasLackedMigration && listServing(base.outcomes[at], subject).includes(image);
}

/** Whether an address answers where it led before a deploy that has dropped that service's write. */
export function keepsAddress({ at, kind, subject }: Difference, pair: Pair): boolean {
  const [now, earlier] = [at, at - 1].map((step) => pair.candidate.outcomes[step]?.addresses[subject]);
  if (kind !== 'otherwise' || now === undefined || now.key !== (earlier?.key ?? 'web')) return false;
  return listDropped(pair, at).some(({ step, key }) => step === at && key === now.key);
}

/** Whether a deploy to a stopped stack leaves the route where it was, under the new rules, since its migration has yet to run. */
export function keepsStoppedRoute({ at, kind, subject }: Difference, { base, candidate }: Pair): boolean {
  if (kind !== 'otherwise' || subject !== 'route') return false;
  const { addresses, serving, schema, commands } = candidate.outcomes[at];
  const [now, taken] = [addresses.route, base.outcomes[at].addresses.route];
  const hasStayed =
    now.key === candidate.outcomes[at - 1]?.addresses.route.key && now.needsPassword === taken.needsPassword;
  const awaitsMigration = commands.some(({ file }) => file !== undefined && readTag(file.migrate.image) > schema);
  return hasStayed && awaitsMigration && [now, taken].every(({ key }) => serving[key] === 'stopped');
}

/** Whether a stop has said that it rolls a paused update back, and the service has again what served before that stop. */
export function returnsAtStop({ at, kind, subject }: Difference, pair: Pair): boolean {
  if (kind !== 'otherwise') return false;
  const saysSo = ({ text }: Command) => text.includes(`the update of shop_${subject} had paused, so it returns`);
  const last = listCommands(pair.candidate).findLast(
    (one) => one.step <= at && (saysSo(one) || readAskedImage(one, subject) !== undefined),
  );
  if (last === undefined || !saysSo(last) || !last.line.includes(' stop ')) return false;
  const served = listServing(pair.candidate.outcomes[last.step - 1], subject);
  return servesOnly(
    pair,
    at,
    subject,
    served.filter((image) => image !== last.before[subject].image),
  );
}

/** Finds the step of the last rollback or advice, unless the user has asked for an image since. */
function findRollback({ list, candidate }: Pair, at: number): number | undefined {
  for (let step = at; step >= 0; step--) {
    const { commands, rollback } = candidate.outcomes[step];
    const isAdvice = list.steps[step].actions.some(({ does }) => does === 'follow the advice');
    if (isAdvice || rollback !== undefined || commands.some(({ line }) => line.includes(' rollback '))) return step;
    if (commands.some(({ file, line }) => file !== undefined || line.includes('--image'))) break;
  }
  return undefined;
}

/**
 * Whether a rollback that follows a dropped release leaves a service on other code than on the base,
 * which has served before. `returns.ts` and `mixes.ts` check that it is the code of the named deploy.
 */
export function returnsPastDropped({ at, kind, subject }: Difference, pair: Pair): boolean {
  const { candidate } = pair;
  const step = kind === 'otherwise' ? findRollback(pair, at) : undefined;
  if (step === undefined || listDropped(pair, step).length === 0) return false;
  const known = candidate.outcomes.slice(0, step).flatMap((one) => {
    const isIdle = subject === 'cron' || ['stopped', 'zero'].includes(one.serving[subject]);
    return isIdle ? one.images[subject] : listServing(one, subject);
  });
  return servesOnly(pair, at, subject, [candidate.first[subject]?.image, ...known]);
}

/** Whether a rollback has refused without a change, where the base has a dropped image to undo, or has served it. */
export function refusesAfterDropped({ at, kind, subject }: Difference, pair: Pair): boolean {
  if (kind !== 'exit 1' && !(kind === 'refusal' && subject === '--to')) return false;
  const [first, ...later] = pair.candidate.outcomes[at].commands;
  const isRefused = first.line.includes(' rollback ') && /nothing was rolled back|is already in use/.test(first.text);
  const isWritten = ({ key, image }: Dropped) => pair.base.outcomes[at - 1].images[key] === image;
  const hasServed = ({ key, image }: Dropped) =>
    pair.base.outcomes.slice(0, at).some((one) => listServing(one, key).includes(image));
  const dropped = listDropped(pair, at - 1);
  return isRefused && later.every(({ code }) => code === 0) && (dropped.some(isWritten) || dropped.some(hasServed));
}

/** Whether `service rollback` has found no previous spec for a service whose only update was dropped. */
export function hasNothingToUndo({ at, kind }: Difference, pair: Pair): boolean {
  if (kind !== 'exit 1') return false;
  const { first, outcomes } = pair.candidate;
  const [{ line, text }, ...later] = outcomes[at].commands;
  const key = /^service rollback shop_(\w+)$/.exec(line)?.[1];
  if (key === undefined || later.length > 0 || !text.includes('does not have a previous spec')) return false;
  const isUnchanged = listCommands(pair.candidate).every(
    ({ step, after }) => step > at || isDeepStrictEqual(after[key], first[key]),
  );
  return isUnchanged && listDropped(pair, at - 1).some((one) => one.key === key);
}

/** Whether the service has started images before their migration, and only such as came by hand before that was changed. */
function startsAhead({ candidate }: Pair, at: number, key: string | undefined): boolean {
  const schema = getSchemaBefore(candidate, at);
  const early = listEvents(candidate).filter(
    (one) => one.step === at && one.key === key && readTag(one.image) > schema,
  );
  const isAhead = ({ image }: (typeof early)[number]) => {
    const request = listCommands(candidate).find((one) => readAskedImage(one, key) === image);
    return request.file === undefined && readTag(request.before.migrate.image) < readTag(image);
  };
  return early.length > 0 && early.every(isAhead);
}

/** Whether an image by hand has started at once. With an optional migration that is no harm, but shows. */
export function isAheadByHand({ at, kind, subject }: Difference, pair: Pair): boolean {
  if (kind === 'harm') return startsAhead(pair, at, /^(\w+) before its migration$/.exec(subject)?.[1]);
  if (kind !== 'otherwise' || !startsAhead(pair, at, subject)) return false;
  const asked = pair.candidate.outcomes[at].commands.map((one) => readAskedImage(one, subject));
  return servesOnly(pair, at, subject, asked);
}

/** Whether a rollback fails on a service that is down on both builds, and says that it keeps the newer password. */
export function keepsPassword({ at, kind }: Difference, { base, candidate }: Pair): boolean {
  if (kind !== 'exit 1') return false;
  const [before, now] = [base.outcomes[at], candidate.outcomes[at]];
  const keeps = (key: string, { rollback }: typeof now) =>
    rollback?.told.some((line) => line.includes(`shop_${key} keeps the updated content of secret`)) === true;
  const lost = Object.keys(now.serving).filter((key) => now.serving[key] === down && before.serving[key] === down);
  return lost.some((key) => keeps(key, now) && !keeps(key, before));
}
