/**
 * The commands that let each kind of traffic through the whole firewall of this host. They are the
 * remedy where packets are lost and the driver cannot tell which rule drops them.
 */
import type { NetworkFacts } from '../../model/messages/doctor.ts';
import { commandsFor, type Need, ownerOf } from './host/firewalls/needs.ts';
import type { Ruleset } from './host/firewalls/rules.ts';
import type { Kernel } from './kernel/kernel.ts';
import { tableName } from './kernel/names.ts';
import { entries, field, text } from './kernel/table.ts';

const commandsMax = 16;

export async function admitCommands(kernel: Kernel, needs: readonly Need[]): Promise<NetworkFacts['admit']> {
  const rulesets = await readChains(kernel);
  // ufw and firewalld are changed by their own commands only.
  const managed = rulesets.filter((ruleset) => ownerOf(ruleset) !== undefined);
  const admit = (isMeant: (need: Need) => boolean) => {
    const need = needs.find(isMeant);
    if (need === undefined) return [];
    const commands = (managed.length > 0 ? managed : rulesets)
      .filter(({ table }) => !table.startsWith(need.family === 'ipv4' ? 'ip6 ' : 'ip '))
      .flatMap((ruleset) => ruleset.bases.map((base) => ({ need, ruleset, base })))
      .flatMap((block) => (block.base.hook === need.hook ? commandsFor(block) : []));
    return [...new Set(commands)].slice(0, commandsMax);
  };
  const isForwardingOff = (await kernel.setting('ipv4/ip_forward')) === '0';
  return {
    names: admit(({ kind, hook }) => kind === 'links' && hook === 'input'),
    forwarding: isForwardingOff ? ['sysctl -w net.ipv4.ip_forward=1'] : admit(({ hook }) => hook === 'forward'),
    overlay: admit(({ kind, openings }) => kind === 'port' && openings[0]?.protocol === 'udp'),
    encrypted: admit(({ kind }) => kind === 'encrypted'),
  };
}

/** Reads the tables and chains of other programs, without their rules. */
async function readChains(kernel: Kernel): Promise<readonly Ruleset[]> {
  const chains = entries(await kernel.read('nft', ['-j', 'list', 'chains'])).flatMap((item) => {
    const { family, table, name, hook, type } = field(item, 'chain') ?? {};
    const chain = { table: `${text(family)} ${text(table)}`, name: text(name), hook, type };
    const isPlain = /^(ip|ip6|inet) [\w.-]+ [\w.-]+$/.test(`${chain.table} ${chain.name}`);
    return isPlain && ![tableName, 'mangle', 'security'].includes(text(table)) ? [chain] : [];
  });
  return [...new Set(chains.map(({ table }) => table))].map((table): Ruleset => {
    const own = chains.filter((chain) => chain.table === table);
    const bases = own.flatMap(({ name, hook, type }): Ruleset['bases'] =>
      type === 'filter' && (hook === 'input' || hook === 'forward') ? [{ name, hook, dropsByDefault: false }] : [],
    );
    const isOfIptables = /^ip6? filter$/.test(table) && bases.some(({ name }) => /^(INPUT|FORWARD)$/.test(name));
    const program = isOfIptables ? (table === 'ip filter' ? 'iptables' : 'ip6tables') : 'nft';
    return { table, program, bases, chains: new Map(own.map(({ name }) => [name, []])) };
  });
}
