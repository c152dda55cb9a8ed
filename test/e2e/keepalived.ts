/** Runs keepalived on test hosts, with the configuration of docs/floating-address.md. */
import { type ChildProcess, spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { blocksIn } from './guide.ts';
import { type Host, type Hosts, must } from './hosts.ts';

/** `hosts` are the three that share `address`. It runs `script` when it takes the address. */
export function startKeepalived(host: Host, hosts: readonly Host[], address: string, script?: string): ChildProcess {
  const nodes = [host, ...hosts.filter((other) => other !== host)];
  const [{ text }, notify] = blocksIn('docs/floating-address.md', 'keepalived');
  const local = text.replaceAll(/192\.0\.2\.(\d+)/g, (_, last) => nodes[last - 1]?.address ?? address);
  const config = join(host.dir, 'keepalived.conf');
  const addition = script === undefined ? '' : notify.text.replace(/\/\S+/, script);
  writeFileSync(config, local.replace(/(?=\}\s*$)/, addition));
  const command = ['keepalived', '-nPG', '-f', config, '-p', `${config}.pid`, '-r', `${config}.vrrp.pid`];
  const env = { PATH: process.env['PATH'] };
  return spawn('nsenter', [`--net=/run/netns/${host.namespace}`, ...command], { stdio: 'ignore', env });
}

/**
 * Makes this process ask again who has the address. The fence drops keepalived's announcement, so
 * it would send to the former holder for up to a minute.
 */
export async function forgetHolder({ options }: Hosts, address: string): Promise<void> {
  await must('ip', ['neighbour', 'flush', 'to', address, 'dev', `${options.prefix}0`]);
}

/** The names of the hosts that have the address. */
export async function listHolders(hosts: readonly Host[], address: string): Promise<readonly string[]> {
  const shown = await Promise.all(hosts.map((host) => host.run('ip', ['address', 'show', 'to', address])));
  return hosts.filter((_, at) => shown[at].stdout !== '').map(({ name }) => name);
}
