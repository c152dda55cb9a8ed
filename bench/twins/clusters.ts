/** One Docker Swarm and one tscluster, each a manager and two workers on fenced test hosts. */
import { beCalm, formCluster } from '../../test/e2e/cluster.ts';
import { type Host, Hosts, type HostsOptions, must } from '../../test/e2e/hosts.ts';
import { serveLocalImages } from '../../test/e2e/images.ts';
import { clearHosts, type Orchestrator, startDocker } from '../swarm/subject.ts';

export interface Side {
  readonly name: Orchestrator;
  readonly hosts: Hosts;
  readonly image: string;
}

const options: Readonly<Record<Orchestrator, HostsOptions>> = {
  swarm: { prefix: 'twsw', network: '10.208.1', count: 3 },
  tscluster: { prefix: 'twts', network: '10.208.2', count: 3 },
};

async function runDocker(host: Host, line: string): Promise<string> {
  return (await must('docker', ['-H', `unix://${host.socket}`, ...line.split(' ')])).trim();
}

async function formSwarm({ hosts, image }: Side): Promise<void> {
  await Promise.all(hosts.hosts.map((host) => startDocker(hosts, host, image)));
  const manager = hosts.host(1);
  await runDocker(manager, `swarm init --advertise-addr ${manager.address} --dispatcher-heartbeat 20s`);
  const token = await runDocker(manager, 'swarm join-token -q worker');
  for (const host of hosts.hosts.slice(1)) await runDocker(host, `swarm join --token ${token} ${manager.address}:2377`);
}

async function formTscluster({ hosts }: Side): Promise<void> {
  await Promise.all(hosts.hosts.map((host) => host.start(['--insecure-registry', `${hosts.outside}:5000`])));
  await formCluster(hosts, 1);
  await hosts.host(1).ok(beCalm);
}

/** Each node gets its name as the label `zone`. */
export async function startSide(name: Orchestrator): Promise<Side> {
  const hosts = await Hosts.up(options[name]);
  await serveLocalImages(hosts);
  const side = { name, hosts, image: `${hosts.outside}:5000/library/busybox:latest` };
  await (name === 'swarm' ? formSwarm(side) : formTscluster(side));
  const manager = hosts.host(1);
  await runDocker(manager, 'swarm update --task-history-limit 50');
  for (const host of hosts.hosts) await runDocker(manager, `node update --label-add zone=${host.name} ${host.name}`);
  console.log(name, await runDocker(manager, 'version -f {{.Server.Version}}'));
  return side;
}

export async function removeSides(): Promise<void> {
  for (const one of Object.values(options)) await clearHosts(one);
}
