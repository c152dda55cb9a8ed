/**
 * Reads the table `filter` from `iptables -S`. `nft` cannot: it sees neither the rules of legacy
 * iptables, nor what most conditions of the newer one say. Pure.
 */
import { protocolNames } from '../../kernel/table.ts';
import {
  type BaseChain,
  type Condition,
  type Packet,
  type Rule,
  type Ruleset,
  unknown,
  type Verdict,
} from './rules.ts';

export type Iptables = 'iptables' | 'ip6tables';

/** Splits a listing into lines, and each line into words. */
export function linesOf(listing: string): readonly (readonly string[])[] {
  const wordsOf = (line: string) => [...line.matchAll(/"((?:\\.|[^"\\])*)"|\S+/g)].map(([all, inner]) => inner ?? all);
  return listing.split('\n').map(wordsOf);
}

export function parseIptables(program: Iptables, listing: string): Ruleset {
  const bases: BaseChain[] = [];
  const chains = new Map<string, Rule[]>();
  for (const [verb, name = '', ...words] of linesOf(listing)) {
    if (verb === '-P' || verb === '-N') chains.set(name, []);
    const hook = name === 'INPUT' ? 'input' : name === 'FORWARD' ? 'forward' : undefined;
    if (verb === '-P' && hook !== undefined) bases.push({ name, hook, dropsByDefault: words[0] === 'DROP' });
    if (verb === '-A') chains.get(name)?.push(...ruleOf(words));
  }
  return { table: program === 'iptables' ? 'ip filter' : 'ip6 filter', program, bases, chains };
}

const fields = new Map<string, keyof Packet>([
  ['-i', 'from'],
  ['-o', 'to'],
  ['-s', 'source'],
  ['-d', 'target'],
  ['-p', 'protocol'],
  ['--sport', 'sourcePort'],
  ['--sports', 'sourcePort'],
  ['--dport', 'port'],
  ['--dports', 'port'],
  ['--state', 'state'],
  ['--ctstate', 'state'],
]);

/** Modules that match by their options alone. */
const plainModules = ['tcp', 'udp', 'multiport', 'state', 'conntrack', 'comment'];

const verdicts = new Map<string, Verdict>([
  ['ACCEPT', 'accept'],
  ['NFQUEUE', 'accept'],
  ['DROP', 'drop'],
  ['REJECT', 'drop'],
  ['RETURN', 'return'],
]);

/** Parses the words of a rule. A target such as `LOG` counts as an empty chain. */
function ruleOf(words: readonly string[]): readonly Rule[] {
  const conditions: Condition[] = [];
  for (let at = 0; at < words.length; at++) {
    const [option = '', value = ''] = words.slice(at);
    if (option === '-j' || option === '-g')
      return [{ conditions, verdict: verdicts.get(value) ?? { chain: value, comesBack: option === '-j' } }];
    const field = fields.get(option);
    if (field !== undefined)
      conditions.push({ field, values: valuesOf(field, value), isNegated: words[at - 1] === '!' });
    const isRead = field !== undefined || option === '--comment' || (option === '-m' && plainModules.includes(value));
    if (isRead) at++;
    else if (option !== '!') conditions.push(unknown);
  }
  return [];
}

function valuesOf(field: keyof Packet, value: string): readonly string[] {
  if (field === 'from' || field === 'to') return [value.replace(/\+$/, '*')];
  if (field === 'protocol') return [protocolNames[value] ?? value.replace('ipsec-', '')];
  if (field === 'source' || field === 'target') return [value];
  return value.toLowerCase().replaceAll(':', '-').split(',');
}
