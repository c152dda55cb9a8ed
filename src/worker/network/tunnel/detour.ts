/** What to say when the kernel's route for VXLAN does not lead into the tunnel. Pure. */
import { problemCharsMax } from '../../../model/messages/assignment.ts';
import type { NetworkProblem } from '../../../model/objects.ts';
import { preferenceAfterOurs } from '../kernel/names.ts';
import { tunnelTable } from './plan.ts';

/** A routing rule of another program that does not come after ours. */
export interface EarlyRule {
  readonly preference: number;
  /** The rule as `ip rule` prints and takes it. */
  readonly text: string;
  /** The routing table that the rule looks up. Absent: the rule looks up none. */
  readonly table: string | undefined;
}

export interface Detour {
  /** The address of the peer whose packets miss the tunnel. */
  readonly address: string;
  /**
   * The routing table in which the kernel has found the route. Absent: the kernel has refused to
   * give a route.
   */
  readonly table: string | undefined;
}

export function detourProblem({ address, table }: Detour, early: readonly EarlyRule[]): NetworkProblem {
  const ip = address.includes(':') ? 'ip -6' : 'ip';
  const winner = early.find((rule) => rule.table === table);
  if (winner === undefined) {
    const message = `packets for ${address} do not enter the tunnel: this host must not have that address itself, and no other program may use the routing table ${tunnelTable}`;
    return { kind: 'tunnel', message };
  }
  const cause = `the routing rule "${winner.preference}: ${winner.text}" comes before those of the tunnel, and takes its packets`;
  // The commands move all early rules, so that the rules keep their order. Without a preference,
  // `delete` takes the first match, so a command also does no harm where the rules already come
  // after ours.
  const commands = early.map(
    ({ text }) => `${ip} rule add pref ${preferenceAfterOurs} ${text} && ${ip} rule delete ${text}`,
  );
  const message = `${cause}. Run this, also whenever that rule is made anew: ${commands.join(' && ')}`;
  if (message.length <= problemCharsMax && early.every(({ text }) => /^[\w .:/-]+$/.test(text)))
    return { kind: 'tunnel', commands, message };
  const advice = `${cause}: give it a preference of ${preferenceAfterOurs} or more`;
  return { kind: 'tunnel', commands: [`${ip} rule show`], message: advice };
}
