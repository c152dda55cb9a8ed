/**
 * The commands with which we admit our own traffic to ufw, Docker's rules and firewalld, and take
 * that back. They change what is in effect, never what is saved. Pure.
 */
import { ruleComment } from '../names.ts';
import { type Iptables, linesOf } from './iptables.ts';
import { blocksOf, iptablesMatch, type Need, ourLinks, tunnelLinks, zoneChain } from './needs.ts';
import type { Rule, Ruleset } from './rules.ts';

export type Command = readonly [program: string, ...args: string[]];

/**
 * ufw leaves the built-in chains alone when it reloads, and Docker leaves DOCKER-USER alone. Rules
 * go to the top, because both end in a verdict. `iptables` writes them: it refuses a whole table
 * that has a rule in a form of `nft` that it does not know.
 */
export function iptablesChanges(program: Iptables, listing: string, needs: readonly Need[]): readonly Command[] {
  const lines = linesOf(listing);
  const has = (...chains: readonly string[]) =>
    lines.some(([verb, name = '']) => verb === '-N' && chains.includes(name));
  const hasUfw = has('ufw-before-input', 'ufw6-before-input');
  const chains = {
    input: hasUfw ? ['INPUT'] : [],
    forward: [...(hasUfw ? ['FORWARD'] : []), ...(has('DOCKER-USER') ? ['DOCKER-USER'] : [])],
  };
  const wanted = needs
    .filter(({ kind, family }) => kind !== 'port' && (family === 'ipv4') === (program === 'iptables'))
    .flatMap(({ hook, openings }) => chains[hook].flatMap((chain) => openings.map((opening) => ({ chain, opening }))))
    .map(({ chain, opening }) => ({
      chain,
      comment: `${ruleComment}: ${opening.name}`,
      words: iptablesMatch(opening),
    }));
  const observed = lines
    .map(([, chain = '', ...words]) => ({ chain, comment: words[words.indexOf('--comment') + 1] ?? '', words }))
    .filter(({ comment }) => comment.startsWith(`${ruleComment}: `));
  const notIn = (others: typeof wanted) => (rule: (typeof wanted)[number]) =>
    !others.some(({ chain, comment }) => chain === rule.chain && comment === rule.comment);
  return [
    ...wanted
      .filter(notIn(observed))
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
    ...observed.filter(notIn(wanted)).map(({ chain, words }) => ['-D', chain, ...words]),
  ].map((words) => [program, '-w', ...words]);
}

/** Marks our rich rules. They come after the zone's own. */
export const richRule = 'rule priority="5450"';

/**
 * Docker makes a zone of its own. That takes a reload, which would discard what the administrator
 * has not saved. A link that the administrator has put into another zone stays there.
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

/** The zones that may have our rich rules: those with a late rule for ESP. */
export function zonesWithEsp({ chains }: Ruleset): readonly string[] {
  return [...chains].flatMap(([name, rules]) => {
    const hasEsp = rules.some((rule) => names(rule, 'esp'));
    return hasEsp && name.endsWith('_post') ? (zoneChain.exec(name.slice(0, -'_post'.length))?.[1] ?? []) : [];
  });
}
