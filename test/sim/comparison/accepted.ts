/**
 * The differences from the last release that are intended. Each is a kind of case, never a seed.
 * Empty this list after a release, which then has them itself.
 */
import type { Difference } from './differences.ts';
import { type Command, down, type Ending, type List } from './list.ts';
import { listServing } from './mixes.ts';
import { type InStep, listCommands, listEvents, readTag } from './timeline.ts';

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

function listCommandsUpTo(ending: Ending, at: number): InStep<Command>[] {
  return listCommands(ending).filter(({ step }) => step <= at);
}

function readAskedImage({ file, line }: Command, key: string): string | undefined {
  return file?.[key]?.image ?? new RegExp(`--image (\\S+) shop_${key}$`).exec(line)?.[1];
}

/** Whether a migration, or a server on which others depend, has had an image that failed in the command's step. */
function hasMetFailure({ outcomes }: Ending, { step, code, line }: InStep<Command>): boolean {
  return code !== 0 || (line.includes(' -d') && outcomes[step].history.some((row) => row.Outcome.includes('failed')));
}

/** Lists the commands up to a step that have failed, and whose image the service has never got. */
function listDropped({ candidate }: Pair, at: number, key: string): InStep<Command>[] {
  return listCommandsUpTo(candidate, at).filter((command) => {
    const image = readAskedImage(command, key);
    const since = candidate.outcomes.slice(command.step, at + 1);
    return (
      image !== undefined && since.every(({ images }) => images[key] !== image) && hasMetFailure(candidate, command)
    );
  });
}

/** Whether the service serves one image, with the password that it has on the base. */
function servesImage({ base, candidate }: Pair, at: number, key: string, image: string | undefined): boolean {
  const [, password] = base.outcomes[at].serving[key]?.split(' ') ?? [];
  return candidate.outcomes[at].serving[key] === `${image} ${password}`;
}

/** Whether the base serves the code of a failed command, and the candidate what it had before that. */
function staysOut({ at, kind, subject }: Difference, pair: Pair): boolean {
  if (kind !== 'otherwise') return false;
  const shipped = `${listServing(pair.base.outcomes[at], subject)}`;
  return listDropped(pair, at, subject).some(
    (one) => readAskedImage(one, subject) === shipped && servesImage(pair, at, subject, one.before[subject]?.image),
  );
}

/** Whether the route leads where it did before a deploy that has failed, whose write of that service was dropped. */
function keepsRoute({ at, kind, subject }: Difference, pair: Pair): boolean {
  const [now, before] = [at, at - 1].map((step) => pair.candidate.outcomes[step]?.addresses.route);
  if (kind !== 'otherwise' || subject !== 'route' || now.key !== (before?.key ?? 'web')) return false;
  return listDropped(pair, at, now.key).some(({ step }) => step === at);
}

/** Whether an image by hand has started, or serves, before the user has changed the migration for it. */
function isAheadByHand({ at, kind, subject }: Difference, pair: Pair): boolean {
  const key = kind === 'harm' ? /^(\w+) before its migration$/.exec(subject)?.[1] : undefined;
  if (key === undefined) return false;
  const { candidate } = pair;
  const commands = listCommandsUpTo(candidate, at);
  const schema = candidate.outcomes[at - 1]?.schema ?? 1;
  const early = listEvents(candidate).filter(
    (one) => one.step === at && one.key === key && readTag(one.image) > schema,
  );
  return early.every(({ image }) => {
    const request = commands.find((one) => readAskedImage(one, key) === image);
    return request?.file === undefined && readTag(request.before.migrate.image) < readTag(image);
  });
}

/** Whether a rollback fails on a service that is down on both builds, and says that it keeps the newer password. */
function keepsPassword({ at, kind }: Difference, { base, candidate }: Pair): boolean {
  const [before, now] = [base.outcomes[at], candidate.outcomes[at]];
  const keeps = (key: string, { rollback }: typeof now) =>
    rollback?.told.some((line) => line.includes(`shop_${key} keeps the updated content of secret`)) === true;
  const lost = Object.keys(now?.serving ?? {}).filter(
    (key) => now.serving[key] === down && before.serving[key] === down,
  );
  return kind === 'exit 1' && lost.some((key) => keeps(key, now) && !keeps(key, before));
}

export const acceptedKinds: readonly AcceptedKind[] = [
  {
    name: 'a failed release stays out',
    reason: 'An exit with 1 means that nothing more ships.',
    changelog: 'passes after its deploy has failed ships nothing',
    covers: staysOut,
  },
  {
    name: 'a route stays with a service that was not updated',
    reason: 'The service that was to take it has not got its code either.',
    changelog: 'passes after its deploy has failed ships nothing',
    covers: keepsRoute,
  },
  {
    name: 'an image by hand starts before its migration is changed',
    reason: 'Nothing says that a migration will follow. The manual says to update dependencies first.',
    changelog: 'does not wait for a migration that has not been changed yet',
    covers: isAheadByHand,
  },
  {
    name: 'a rollback keeps a password that has served',
    reason: 'The earlier one may be revoked, and the command now says that the service is down.',
    changelog: 'keeps an earlier rotation of a secret',
    covers: keepsPassword,
  },
];
