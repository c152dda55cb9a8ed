/**
 * What another program's firewall does with the first packet of a connection. A condition that we
 * cannot judge may go either way, so "dropped" is certain and "may pass" is not. Pure.
 */
import { contains, parseBlock } from '../../../../model/values/ip.ts';

export type Hook = 'input' | 'forward';

/** A sample packet. A field is absent if its value is not known. */
export interface Packet {
  readonly family: 'ipv4' | 'ipv6';
  readonly protocol: string;
  /** The packet's conntrack state and status: `new`, or `new dnat`. */
  readonly state: string;
  /** The links by which the packet comes and goes. */
  readonly from: string;
  readonly to?: string;
  readonly source?: string;
  readonly target?: string;
  readonly sourcePort?: string;
  readonly port?: string;
  /** How the packet is addressed on the link: `host`. */
  readonly cast?: string;
}

export interface Condition {
  /** The field that the condition tests. Absent: we cannot judge the condition. */
  readonly field?: keyof Packet;
  /**
   * The field must match one of these values: a word, `prefix*`, a range `1000-2000`, or a block of
   * addresses.
   */
  readonly values: readonly string[];
  readonly isNegated?: boolean;
}

export const unknown: Condition = { values: [] };

export type Verdict = 'accept' | 'drop' | 'return' | { readonly chain: string; readonly comesBack: boolean };

export interface Rule {
  readonly conditions: readonly Condition[];
  readonly verdict: Verdict;
}

export interface BaseChain {
  readonly name: string;
  readonly hook: Hook;
  readonly dropsByDefault: boolean;
}

export interface Ruleset {
  /** The table as `nft` names it: `inet filter`. */
  readonly table: string;
  /** The program that has read the table, and with which it is changed. */
  readonly program: 'nft' | 'iptables' | 'ip6tables';
  readonly bases: readonly BaseChain[];
  readonly chains: ReadonlyMap<string, readonly Rule[]>;
}

type Outcome = 'may pass' | 'may return' | 'dropped';

/**
 * Lists the chains that the packet visits before it is dropped, each after the chains that it
 * calls. Returns undefined if the packet may pass.
 */
export function dropTrail({ table, chains }: Ruleset, base: BaseChain, packet: Packet): readonly string[] | undefined {
  if (table.startsWith(packet.family === 'ipv4' ? 'ip6 ' : 'ip ')) return undefined;
  const visited = new Map<string, Outcome>();
  const visit = (chain: string): Outcome => {
    return visited.getOrInsertComputed(chain, () => walk(chains.get(chain) ?? [], packet, visit));
  };
  const outcome = visit(base.name);
  return outcome === 'dropped' || (outcome === 'may return' && base.dropsByDefault) ? [...visited.keys()] : undefined;
}

/**
 * Whether any rule may treat the packet differently once it is untracked. The `ufw-track-` chains
 * do not count, because they only accept what the policy accepts too.
 */
export function dependsOnTracking({ chains }: Ruleset, packet: Packet): boolean {
  const mayMatch = ({ conditions }: Rule, state: string) =>
    conditions.every((condition) => holds(condition, { ...packet, state }) !== false);
  return [...chains].some(
    ([name, rules]) =>
      !/^ufw6?-track-/.test(name) && rules.some((rule) => mayMatch(rule, 'new') !== mayMatch(rule, 'untracked')),
  );
}

function walk(rules: readonly Rule[], packet: Packet, visit: (chain: string) => Outcome): Outcome {
  let mayReturn = false;
  for (const { conditions, verdict } of rules) {
    const answers = conditions.map((condition) => holds(condition, packet));
    if (answers.includes(false)) continue;
    const outcome = typeof verdict === 'string' ? outcomes[verdict] : visit(verdict.chain);
    if (outcome === 'may pass') return outcome;
    if (outcome === 'may return' && typeof verdict !== 'string' && verdict.comesBack) continue;
    mayReturn ||= outcome === 'may return';
    if (!answers.includes(undefined)) return mayReturn ? 'may return' : 'dropped';
  }
  return 'may return';
}

const outcomes = { accept: 'may pass', drop: 'dropped', return: 'may return' } as const;

function holds({ field, values, isNegated = false }: Condition, packet: Packet): boolean | undefined {
  const actual = field === undefined ? undefined : packet[field];
  if (actual === undefined) return undefined;
  return actual.split(' ').some((word) => values.some((value) => covers(value, word))) !== isNegated;
}

function covers(value: string, actual: string): boolean {
  if (value.endsWith('*')) return actual.startsWith(value.slice(0, -1));
  const [, low, high] = /^(\d+)-(\d+)$/.exec(value) ?? [];
  if (low !== undefined) return Number(low) <= Number(actual) && Number(actual) <= Number(high);
  const block = value.includes('/') ? parseBlock(value) : undefined;
  return block === undefined ? value === actual : contains(block, actual);
}
