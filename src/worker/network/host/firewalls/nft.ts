/** Reads another program's table from `nft -j -p list table`. Pure. */
import { entries, type Fields, field, protocolNames, text } from '../../kernel/table.ts';
import {
  type BaseChain,
  type Condition,
  type Packet,
  type Rule,
  type Ruleset,
  unknown,
  type Verdict,
} from './rules.ts';

export function parseNft(table: string, json: string): Ruleset {
  const bases: BaseChain[] = [];
  const chains = new Map<string, Rule[]>();
  for (const item of entries(json)) {
    const [chain, rule] = [field(item, 'chain'), field(item, 'rule')];
    if (chain !== undefined) {
      const { name, hook, policy } = chain;
      chains.set(text(name), []);
      if (hook === 'input' || hook === 'forward')
        bases.push({ name: text(name), hook, dropsByDefault: policy === 'drop' });
    }
    if (rule !== undefined) chains.get(text(rule['chain']))?.push(...rulesOf(listOf(rule['expr'])));
    // The chains of a dormant table see no packet.
    if (listOf(field(item, 'table')?.['flags']).includes('dormant')) break;
  }
  return { table, program: 'nft', bases, chains };
}

/** Statements that neither match nor decide. */
const neutral = ['counter', 'log', 'mangle'];

/** Parses the statements of one nftables rule. A verdict map becomes one rule for each element. */
function rulesOf(statements: readonly unknown[]): readonly Rule[] {
  const conditions: Condition[] = [];
  for (const statement of statements.map(fieldsOf)) {
    const verdict = verdictOf(statement);
    if (verdict !== undefined) return [{ conditions, verdict }];
    const [match, map] = [field(statement, 'match'), field(statement, 'vmap')];
    if (map !== undefined) {
      const elements = fieldsOf(map['data'])['set'];
      if (elements === undefined) return [{ conditions: [...conditions, unknown], verdict: 'accept' }];
      return listOf(elements)
        .map(listOf)
        .map(([key, value]) => ({
          conditions: [...conditions, ...conditionsOf({ op: '==', left: map['key'], right: key })],
          verdict: verdictOf(fieldsOf(value)) ?? 'accept',
        }));
    }
    if (match !== undefined) conditions.push(...conditionsOf(match));
    else if (!neutral.some((name) => name in statement)) conditions.push(unknown);
  }
  return [];
}

function verdictOf(statement: Fields): Verdict | undefined {
  if ('accept' in statement || 'queue' in statement) return 'accept';
  if ('drop' in statement || 'reject' in statement) return 'drop';
  if ('return' in statement) return 'return';
  const next = field(statement, 'jump') ?? field(statement, 'goto');
  return next === undefined ? undefined : { chain: text(next['target']), comesBack: 'jump' in statement };
}

const fields: Readonly<Record<string, keyof Packet>> = {
  iifname: 'from',
  iif: 'from',
  oifname: 'to',
  oif: 'to',
  nfproto: 'family',
  l4proto: 'protocol',
  protocol: 'protocol',
  nexthdr: 'protocol',
  pkttype: 'cast',
  state: 'state',
  status: 'state',
  saddr: 'source',
  daddr: 'target',
  sport: 'sourcePort',
  dport: 'port',
};

/** A field of a header also requires that the packet has this header. */
const headers: Readonly<Record<string, Condition>> = {
  ip: { field: 'family', values: ['ipv4'] },
  ip6: { field: 'family', values: ['ipv6'] },
  ...Object.fromEntries(
    ['tcp', 'udp', 'sctp', 'esp', 'icmp', 'icmpv6', 'igmp'].map((name) => [
      name,
      { field: 'protocol', values: [name] },
    ]),
  ),
};

function conditionsOf({ op, left, right }: Fields): readonly Condition[] {
  const { payload, meta, ct } = fieldsOf(left);
  const { protocol, field: part, key = part } = fieldsOf(payload ?? meta ?? ct);
  const header = headers[text(protocol)];
  // `ct original saddr`, `ether saddr` and `meta protocol` share the names of our fields, but mean
  // other things.
  const isMeant =
    payload === undefined ? !/addr|^protocol$/.test(text(key)) : header !== undefined || protocol === 'th';
  const name = isMeant ? fields[text(key)] : undefined;
  const values = listOf(fieldsOf(right)['set'] ?? right).map((value) => valueOf(value, name));
  const isKnown = name !== undefined && !values.includes('') && ['==', '!=', 'in'].includes(text(op));
  return [
    ...(header === undefined ? [] : [header]),
    isKnown ? { field: name, values, isNegated: op === '!=' } : unknown,
  ];
}

const familyNames: Readonly<Record<string, string>> = { 2: 'ipv4', 10: 'ipv6' };

/**
 * Returns a condition's value as text. The text is empty if we cannot judge the value, as with a
 * named set.
 */
function valueOf(value: unknown, name: keyof Packet | undefined): string {
  const { prefix, range } = fieldsOf(value);
  if (prefix !== undefined) return `${text(fieldsOf(prefix)['addr'])}/${text(fieldsOf(prefix)['len'])}`;
  if (range !== undefined) return name === 'port' || name === 'sourcePort' ? listOf(range).map(text).join('-') : '';
  const word = text(value);
  if (name === 'protocol') return protocolNames[word] ?? word;
  if (name === 'family') return familyNames[word] ?? word;
  return word.startsWith('@') ? '' : word;
}

function fieldsOf(value: unknown): Fields {
  return typeof value === 'object' && value !== null ? (value as Fields) : {};
}

function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [value];
}
