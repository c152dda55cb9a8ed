/** Files of a task: /etc/hosts, /etc/resolv.conf and /etc/hostname. Pure. */
import { withoutPrefix } from '../../model/values/ip.ts';
import { hostGateway } from '../../model/values/parse.ts';
import { resolversOf } from './dns/resolvers.ts';
import type { SandboxRequest } from './network-driver.ts';

/**
 * The resolver of every container with a gateway. It knows the cluster's names, and passes other
 * questions on to the resolvers of the task or the host. Images rely on this address.
 */
export const clusterResolver = '127.0.0.11';

export interface HostFiles {
  readonly hosts: string;
  readonly resolvConf: string;
  /**
   * The address at which the container reaches its host. Absent: the container is in the host's
   * network, or reaches nothing.
   */
  readonly gateway?: string;
}

export interface TaskFileTexts {
  readonly hosts: string;
  readonly resolvConf: string;
  readonly hostname: string;
}

export function taskFiles(request: SandboxRequest, host: HostFiles, gateway: string | undefined): TaskFileTexts {
  const hostname = `${request.hostname}\n`;
  const toHost = host.gateway ?? '127.0.0.1';
  const extraHosts = request.extraHosts.map((line) => line.replace(new RegExp(`^${hostGateway}(?= )`), toHost));
  if (request.mode === 'host') {
    const given = Object.values(request.dns).some((values) => values.length > 0);
    const { nameservers } = request.dns;
    const servers = nameservers.length > 0 ? nameservers : resolversOf(host.resolvConf);
    const resolv = given ? conf(host.resolvConf, servers, request.dns, []) : host.resolvConf;
    return { hosts: withExtra(host.hosts, extraHosts), resolvConf: resolv, hostname };
  }
  const networks = request.attachments.flatMap(({ addresses }) => addresses.map(withoutPrefix));
  const addresses = networks.length > 0 || gateway === undefined ? networks : [gateway];
  // Service names have no dot, so they need `ndots:0`. Without networks, keep the host's setting.
  const ndots = networks.length > 0 && !request.dns.options.some((option) => option.startsWith('ndots:'));
  const resolv =
    gateway === undefined
      ? resolvConf(host.resolvConf, request.dns)
      : conf(host.resolvConf, [clusterResolver], request.dns, ndots ? ['ndots:0'] : []);
  return { hosts: hostsFile(addresses, request.hostname, extraHosts), resolvConf: resolv, hostname };
}

/**
 * Builds the text of /etc/hosts. `extra` has lines `IP host [alias…]`. As in Docker, a hostname
 * also has its short form.
 */
export function hostsFile(addresses: readonly string[], hostname: string, extra: readonly string[]): string {
  const [short = ''] = hostname.split('.');
  const names = short === hostname ? hostname : `${hostname} ${short}`;
  return [
    '127.0.0.1\tlocalhost',
    '::1\tlocalhost ip6-localhost ip6-loopback',
    'fe00::0\tip6-localnet',
    'ff02::1\tip6-allnodes',
    'ff02::2\tip6-allrouters',
    ...extra.map(hostsLine),
    ...addresses.map((address) => `${address}\t${names}`),
    '',
  ].join('\n');
}

function withExtra(text: string, extra: readonly string[]): string {
  const end = text === '' || text.endsWith('\n') ? '' : '\n';
  return text + end + extra.map((line) => `${hostsLine(line)}\n`).join('');
}

function hostsLine(line: string): string {
  return line.trim().replace(/\s+/, '\t');
}

/**
 * Builds the text of resolv.conf from the task's own settings, or else from the host's. Leaves out
 * the host's loopback resolvers, which a container cannot reach.
 */
export function resolvConf(hostFile: string, dns: SandboxRequest['dns']): string {
  const nameservers =
    dns.nameservers.length > 0
      ? dns.nameservers
      : resolversOf(hostFile).filter((server) => !/^(127\.|::1$)/.test(server));
  return conf(hostFile, nameservers, dns, []);
}

function conf(
  hostFile: string,
  nameservers: readonly string[],
  dns: SandboxRequest['dns'],
  more: readonly string[],
): string {
  const search = dns.search.length > 0 ? dns.search : searchOf(hostFile);
  const given = dns.options.length > 0 ? dns.options : linesOf(hostFile, 'options').flatMap(([, ...values]) => values);
  // Only the last `ndots` counts, so ours replaces any other.
  const options = [...(more.length > 0 ? given.filter((option) => !option.startsWith('ndots:')) : given), ...more];
  return [
    ...nameservers.map((server) => `nameserver ${server}`),
    ...(search.length > 0 ? [`search ${search.join(' ')}`] : []),
    ...(options.length > 0 ? [`options ${options.join(' ')}`] : []),
    '',
  ].join('\n');
}

/**
 * Returns the search list of a resolv.conf. `domain` is a search list of one name, and the last
 * list counts (resolv.conf(5)).
 */
function searchOf(file: string): readonly string[] {
  const [keyword, ...names] = linesOf(file, 'search', 'domain').at(-1) ?? [];
  return keyword === 'domain' ? names.slice(0, 1) : names;
}

/** Finds the lines that give one of these keywords a value, and returns the words of each line. */
function linesOf(file: string, ...keywords: readonly string[]): readonly (readonly string[])[] {
  const lines = file.split('\n').map((line) =>
    line
      .replace(/\s[#;].*/, '')
      .trim()
      .split(/\s+/),
  );
  return lines.filter(([word = '', value]) => keywords.includes(word) && value !== undefined);
}
