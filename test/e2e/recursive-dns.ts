/** A small DNS of its own on a test host: a root, one domain, and Unbound as the recursive resolver. */
import { type ChildProcess, spawn } from 'node:child_process';
import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Host, until } from './hosts.ts';

/** The zones' server. Only the resolver on the same host reaches it. */
const authority = '127.0.0.2';

/** Starts both servers. `Hosts.down` ends them, because their command lines name the host's folder. */
export async function startRecursiveDns(host: Host, domain: string, records: readonly string[]) {
  const running = new Map<string, ChildProcess>();
  mkdirSync(host.dir, { recursive: true });
  const file = (name: string, lines: readonly string[]) => {
    writeFileSync(join(host.dir, name), `${lines.join('\n')}\n`);
    return join(host.dir, name);
  };
  const restart = async (name: string, address: string, lines: readonly string[]) => {
    const old = running.get(name);
    if (old?.kill('SIGKILL')) await once(old, 'exit');
    const config = file(`${name}.conf`, [
      `server: interface: ${address} access-control: 0.0.0.0/0 allow do-ip6: no module-config: iterator`,
      `username: "" chroot: "" pidfile: "" directory: "${host.dir}" logfile: ${name}.log local-zone: test. nodefault`,
      ...lines,
    ]);
    const command = [`--net=/run/netns/${host.namespace}`, 'unbound', '-d', '-c', config];
    running.set(name, spawn('nsenter', command, { stdio: ['ignore', 'ignore', 'inherit'] }));
    await until(`${name} listens`, async () => (await host.run('ss', ['-Hlun', 'src', address])).stdout || undefined);
  };
  // A resolver may remember a missing name for an hour.
  const head = (zone: string) => [`${zone} 3600 SOA ns.test. a.test. 1 3600 3600 3600 3600`, `${zone} NS ns.test.`];
  const root = file('root.zone', [...head('.'), `ns.test. A ${authority}`, `${domain}. NS ns.test.`]);
  const hints = file('root.hints', ['. NS ns.test.', `ns.test. A ${authority}`]);
  const serveZone = (more: readonly string[]) =>
    restart('authority', authority, [
      `root-hints: "${hints}"`,
      `auth-zone: name: . zonefile: "${root}"`,
      `auth-zone: name: ${domain}. zonefile: "${file('domain.zone', [...head(`${domain}.`), ...records, ...more])}"`,
    ]);
  // As the resolvers of Let's Encrypt do, it mixes the case of names.
  const clearCache = () =>
    restart('resolver', host.address, [`root-hints: "${hints}" do-not-query-localhost: no use-caps-for-id: yes`]);
  await serveZone([]);
  await clearCache();
  const resolver = new Resolver();
  resolver.setServers([host.address]);
  await resolver.resolveSoa(domain);
  return { address: `${host.address}:53`, add: (record: string) => serveZone([record]), clearCache };
}
