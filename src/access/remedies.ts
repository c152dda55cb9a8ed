/**
 * Says what to do about a refusal. People paste the remedy's command, and the author of a pull
 * request chooses what that command asks for. So the remedy says what the command would allow, and
 * offers it only if it would help. Pure.
 */
import { printable, shellArgument } from '../lib/text.ts';
import { entriesMax, type LimitedAccess } from '../model/access.ts';
import type { ClusterView } from '../model/view.ts';
import { findImageOwner, listLastingCauses } from './causes.ts';
import { describeGrant } from './grants.ts';
import { type Need, nameNeeds, ownImageAdvice } from './needs.ts';
import { findCoveredName } from './prefixes.ts';

/** A limited access, with the whole store. */
export interface Caller {
  readonly access: LimitedAccess;
  readonly view: ClusterView;
  readonly now: number;
}

export interface Remedy {
  readonly text: string;
  /** The `access update` that allows all needs. */
  readonly command?: string;
}

export function describeRefusal(caller: Caller, needs: readonly Need[]): string {
  return `access "${caller.access.name}" may not use ${nameNeeds(needs)}. ${formatRemedy(findRemedy(caller, needs))}`;
}

/** Formats a remedy as text. The command comes last, so that the rest of its line can be pasted. */
export function formatRemedy({ text, command }: Remedy): string {
  return command === undefined ? text : `${text}: ${command}`;
}

/** Says how to allow all of these needs, or what to do about those that cannot be allowed. */
export function findRemedy(caller: Caller, needs: readonly Need[]): Remedy {
  const { view, access } = caller;
  const { name, limit } = access;
  const never = needs.filter(({ grant, stack, instead }) => (grant ?? stack ?? instead) === undefined);
  if (never.length > 0)
    return { text: `Only full access may${never.length < needs.length ? ` use ${nameNeeds(never)}` : ''}` };
  const others = new Set(needs.flatMap((need) => need.instead ?? adviseAgainst(caller, need) ?? []));
  if (others.size > 0) return { text: [...others].join('. ') };
  const stacks = [...new Set(needs.flatMap(({ stack }) => stack ?? []))];
  const grants = [...new Set(needs.flatMap(({ grant }) => grant ?? []))];
  if ([stacks, grants, limit.stacks, limit.grants].flat().length > entriesMax)
    return { text: `Only full access may, since an access has at most ${entriesMax} stacks and grants` };
  const gifts = [
    ...stacks.map((stack) => `read, change and remove all of the stack ${stack}, with its secrets and data`),
    ...grants.map((grant) => describeGrant(view, limit, grant)),
  ];
  const options = [
    ...stacks.map((stack) => `--stack-add ${stack}`),
    ...grants.map((grant) => `--allow-add ${shellArgument(grant)}`),
  ];
  return {
    text: printable(`With that it could ${gifts.join('; and ')}. To allow it, run with full access`),
    command: `tscluster access update ${name} ${options.join(' ')}`,
  };
}

/** Says what to do in place of an update that would be refused, or would only do harm. */
function adviseAgainst({ view, access: { limit }, now }: Caller, { grant, stack }: Need): string | undefined {
  if (grant !== undefined) return findImageOwner(view, grant, now) === undefined ? undefined : ownImageAdvice;
  if (stack === undefined) return undefined;
  const wider = { ...limit, stacks: [...limit.stacks, stack] };
  const known = new Set(listLastingCauses(view, limit).map(({ text }) => text));
  const suspends = listLastingCauses(view, wider).some(({ text }) => !known.has(text));
  return suspends || findCoveredName(view, wider, [stack]) !== undefined
    ? `Use one of its own stacks (${limit.stacks.join(', ')}), or another access`
    : undefined;
}
