/**
 * The commands with which we admit our own traffic to ufw, Docker's rules, plain iptables and
 * firewalld, and take that back. They change what is in effect, never what is saved. Pure.
 */
import { ingressLink, linkPrefix, ruleComment } from '../names.ts';
import { type Iptables, linesOf } from './iptables.ts';
import { blocksOf, iptablesMatch, type Need, ourLinks, tunnelLinks, zoneChain } from './needs.ts';
import type { Rule, Ruleset } from './rules.ts';

export type Command = readonly [program: string, ...args: string[]];

type Lines = ReturnType<typeof linesOf>;

interface OwnRule {
  readonly chain: string;
  readonly comment: string;
}

interface Place {
  readonly chain: string;
  /** The position that a new rule gets in the chain. Absent: the rule goes to the top. */
  readonly number?: number;
  /**
   * The rules between this place and the refusal. 0.4.0 put our rules there, behind the logging.
   */
  readonly passed?: Lines;
}

/**
 * Returns the commands that add our missing rules to an iptables listing, and delete those that are
 * no longer needed. The commands use `iptables`, because it refuses a whole table in which `nft`
 * has written a rule in a form that it does not know.
 */
export function iptablesChanges(program: Iptables, listing: string, needs: readonly Need[]): readonly Command[] {
  const lines = linesOf(listing);
  const wanted = needs
    .filter(({ kind, family }) => kind !== 'port' && (family === 'ipv4') === (program === 'iptables'))
    .flatMap((need) =>
      placesFor(need, lines).flatMap((place) => need.openings.map((opening) => ({ ...place, opening }))),
    )
    .map(({ chain, number, passed = [], opening }) => ({
      chain,
      passed,
      comment: `${ruleComment}: ${opening.name}`,
      words: [...(number === undefined ? [] : [`${number}`]), ...iptablesMatch(opening)],
    }));
  const notIn = (others: readonly OwnRule[]) => (rule: OwnRule) =>
    !others.some(({ chain, comment }) => chain === rule.chain && comment === rule.comment);
  return [
    ...wanted
      .filter((rule) => notIn(listOurs(lines.filter((line) => !rule.passed.includes(line))))(rule))
      .map(({ chain, words, comment }) => [
        '-I',
        chain,
        ...words,
        '-m',
        'comment',
        '--comment',
        comment,
        '-j',
        'ACCEPT',
      ]),
    ...listOurs(lines)
      .filter(notIn(wanted))
      .map(({ chain, words }) => ['-D', chain, ...words]),
  ].map((words) => [program, '-w', ...words]);
}

function listOurs(lines: Lines): readonly (OwnRule & { readonly words: readonly string[] })[] {
  return lines
    .filter(isOurs)
    .map(([, chain = '', ...words]) => ({ chain, comment: valueOf('--comment', words), words }));
}

/**
 * Returns the places for the rules that admit a need. With ufw they go into the built-in chains,
 * which ufw leaves alone when it reloads. With Docker they go into DOCKER-USER, which Docker leaves
 * alone. There they go to the top, because both programs' rules end in a verdict. In plain rules,
 * such as those of Oracle Cloud's images, ours override only the refusal of everything else.
 */
function placesFor({ kind, hook }: Need, lines: Lines): readonly Place[] {
  const has = (...chains: readonly string[]) =>
    lines.some(([verb, name = '']) => verb === '-N' && chains.includes(name));
  const chain = hook.toUpperCase();
  const known = [
    ...(has('ufw-before-input', 'ufw6-before-input') ? [{ chain }] : []),
    ...(hook === 'forward' && has('DOCKER-USER') ? [{ chain: 'DOCKER-USER' }] : []),
  ];
  // INPUT_ZONES is firewalld's. ESP comes from outside, so it is the administrator's to admit.
  if (known.length > 0 || has('INPUT_ZONES') || kind === 'encrypted') return known;
  return hook === 'forward' && lines.some(forwardsOurLinks) ? [] : aheadOfRefusal(chain, lines);
}

/**
 * Whether an administrator's rule in FORWARD may admit traffic of our links. An administrator who
 * admits some of that traffic means the rest to be refused.
 */
function forwardsOurLinks(words: readonly string[]): boolean {
  const mayAdmit = !['DROP', 'REJECT', 'LOG', ''].includes(valueOf('-j', words) || valueOf('-g', words));
  return words[1] === 'FORWARD' && namesOurLinks(words) && mayAdmit && !isOurs(words);
}

function namesOurLinks(words: readonly string[]): boolean {
  return [valueOf('-i', words), valueOf('-o', words)].some(
    (link) => link === ingressLink || link.startsWith(linkPrefix),
  );
}

/** Tells whether a rule logs packets, and was not written to watch certain ones. */
function isGeneralLog(words: readonly string[]): boolean {
  const watches = namesOurLinks(words) || words.some((word) => /^(-[sd]|--[sd]?ports?|--match-set)$/.test(word));
  return ['LOG', 'NFLOG'].includes(valueOf('-j', words)) && !watches;
}

/**
 * Finds the place before the rule or policy that refuses every packet, if the chain has one. The
 * logging right before it is meant for refused packets, so the place is before that too.
 */
function aheadOfRefusal(chain: string, lines: Lines): readonly Place[] {
  const rules = lines.filter(([verb, name]) => verb === '-A' && name === chain);
  const at = rules.findIndex(([, , ...words]) => {
    const [option, target = ''] = words[1] === 'comment' ? words.slice(4) : words;
    return option === '-j' && ['DROP', 'REJECT'].includes(target);
  });
  if (at < 0 && !lines.some((words) => words.join(' ') === `-P ${chain} DROP`)) return [];
  const ahead = at < 0 ? rules : rules.slice(0, at);
  const lastOther = ahead.findLastIndex((words) => !isGeneralLog(words) && !isOurs(words));
  const firstLog = ahead.findIndex((words, index) => index > lastOther && isGeneralLog(words));
  const place = firstLog < 0 ? ahead.length : firstLog;
  return [{ chain, number: place + 1, passed: ahead.slice(place) }];
}

function isOurs(words: readonly string[]): boolean {
  return valueOf('--comment', words).startsWith(`${ruleComment}: `);
}

function valueOf(option: string, words: readonly string[]): string {
  return words.includes(option) ? (words[words.indexOf(option) + 1] ?? '') : '';
}

/** Marks our rich rules. They come after the zone's own. */
export const richRule = 'rule priority="5450"';

/**
 * Returns the commands that put our links into firewalld's zone `trusted`, and admit encrypted
 * traffic. A zone of our own, as Docker makes one, would take a reload, which discards what the
 * administrator has not saved. A link that the administrator has put into another zone stays there.
 */
export function firewalldAdditions(ruleset: Ruleset, needs: readonly Need[]): readonly Command[] {
  const wanted = [...ourLinks, ...(needs.some(({ kind }) => kind === 'tunnel') ? [tunnelLinks] : [])];
  const links = needs.length === 0 ? [] : wanted.filter((link) => !hasZone(ruleset, link));
  const encrypted = needs.filter(({ kind }) => kind === 'encrypted');
  const richRules = blocksOf([ruleset], encrypted).flatMap(({ need, zone }): readonly Command[] => {
    const options = need.openings.map(({ protocol, port }) => {
      const match = port === undefined ? 'protocol value="50"' : `port port="${port}" protocol="${protocol}"`;
      return `--add-rich-rule=${richRule} ${match} accept`;
    });
    return zone === undefined ? [] : [['firewall-cmd', `--zone=${zone}`, ...options]];
  });
  return [...(links.length === 0 ? [] : [trustLinks('add', links)]), ...richRules];
}

export function firewalldRemoval(ruleset: Ruleset): Command {
  return trustLinks('remove', [...ourLinks, ...(hasZone(ruleset, tunnelLinks) ? [tunnelLinks] : [])]);
}

function hasZone({ chains }: Ruleset, link: string): boolean {
  return [...chains.values()].flat().some((rule) => names(rule, link.replace('+', '*')));
}

function trustLinks(verb: 'add' | 'remove', links: readonly string[]): Command {
  return ['firewall-cmd', '--zone=trusted', ...links.map((link) => `--${verb}-interface=${link}`)];
}

function names({ conditions }: Rule, value: string): boolean {
  return conditions.some(({ values }) => values.includes(value));
}

/** Lists the zones that may have our rich rules: those whose `_post` chain has a rule for ESP. */
export function zonesWithEsp({ chains }: Ruleset): readonly string[] {
  return [...chains].flatMap(([name, rules]) => {
    const hasEsp = rules.some((rule) => names(rule, 'esp'));
    return hasEsp && name.endsWith('_post') ? (zoneChain.exec(name.slice(0, -'_post'.length))?.[1] ?? []) : [];
  });
}
