/** The commands that let the cluster's traffic through the firewall that this host has. */
import type { NetworkFacts } from '../../model/doctor.ts';
import { encryptedPort, type SelfRecord } from '../../model/network.ts';
import { dnsPort, ingressLink, linkPrefix } from './host/names.ts';
import type { Kernel } from './kernel/kernel.ts';
import { tableName } from './kernel/names.ts';
import { entries, field, text } from './kernel/table.ts';

export async function admitCommands(kernel: Kernel, self: SelfRecord): Promise<NetworkFacts['admit']> {
  const chains = entries(await kernel.read('nft', ['-j', 'list', 'chains'])).flatMap((item) => {
    const chain = field(item, 'chain') ?? {};
    const name = ['family', 'table', 'name'].map((key) => text(chain[key])).join(' ');
    const isFilter =
      chain['type'] === 'filter' && chain['table'] !== tableName && /^(ip|inet) [\w.-]+ [\w.-]+$/.test(name);
    return [{ name, hook: isFilter ? text(chain['hook']) : '' }];
  });
  const [plain, encrypted] = [self.dataPathPort, encryptedPort(self)];
  const links = [`${linkPrefix}+`, ingressLink];
  if (chains.some(({ name }) => name.endsWith(' ufw-user-input'))) {
    return {
      names: [`ufw allow in on ${linkPrefix}+ to any port ${dnsPort}`],
      forwarding: links.flatMap((link) => [`ufw route allow in on ${link}`, `ufw route allow out on ${link}`]),
      overlay: [`ufw allow ${plain}/udp`],
      encrypted: [`ufw allow ${encrypted}/udp`, 'ufw allow proto esp from any to any'],
    };
  }
  if (chains.some(({ name }) => name.startsWith('inet firewalld '))) {
    const lasting = (flags: string) => [`firewall-cmd --permanent ${flags}`, 'firewall-cmd --reload'];
    const trusted = lasting(`--zone=trusted ${links.map((link) => `--add-interface=${link}`).join(' ')}`);
    return {
      ...{ names: trusted, forwarding: trusted, overlay: lasting(`--add-port=${plain}/udp`) },
      encrypted: lasting(`--add-port=${encrypted}/udp --add-protocol=esp`),
    };
  }
  const accept = (hook: string, ...matches: readonly string[]) =>
    chains
      .filter((chain) => chain.hook === hook)
      .slice(0, 4)
      .flatMap(({ name }) => matches.map((match) => `nft 'insert rule ${name} ${match} accept'`));
  const ours = [`"${linkPrefix}*"`, `"${ingressLink}"`];
  return {
    names: accept('input', `iifname "${linkPrefix}*" meta l4proto { tcp, udp } th dport ${dnsPort}`),
    forwarding: accept('forward', ...ours.flatMap((link) => [`iifname ${link}`, `oifname ${link}`])),
    overlay: accept('input', `udp dport ${plain}`),
    encrypted: accept('input', `udp dport ${encrypted}`, 'meta l4proto esp'),
  };
}
