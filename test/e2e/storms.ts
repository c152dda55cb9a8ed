/** Nodes that fall silent on real hosts, for the tests of failover. */
import { beCalm, formCluster, nodeTable, running } from './cluster.ts';
import { type Host, type Hosts, until } from './hosts.ts';
import { serveLocalImages, serveWhoami } from './images.ts';

export type Heal = () => Promise<unknown>;

/** Hosts 1 to 3 become managers, 4 and 5 workers. Their grace is long until the caller sets it. */
export async function prepareStorms(hosts: Hosts): Promise<void> {
  await serveLocalImages(hosts);
  await serveWhoami(hosts);
  await formCluster(hosts, 3);
  await hosts.host(1).ok(beCalm);
}

export async function setAvailability(ask: Host, availability: string, nodes: readonly Host[]): Promise<void> {
  for (const { name } of nodes) await ask.ok(['node', 'update', '--availability', availability, name]);
}

export async function untilReady({ hosts }: Hosts, ask: Host): Promise<void> {
  await until('all nodes are ready', async () => {
    return (await nodeTable(ask)).filter(({ status }) => status === 'Ready').length === hosts.length || undefined;
  });
}

export interface Placed {
  readonly name: string;
  readonly replicas: number;
  readonly port: number;
  readonly on: readonly Host[];
  readonly flags?: readonly string[];
}

/** Creates a published service whose tasks start on the given hosts, and may move to any other. */
export async function createOn(hosts: Hosts, { name, replicas, port, on, flags = [] }: Placed): Promise<void> {
  const first = hosts.host(1);
  const others = hosts.hosts.filter((host) => !on.includes(host));
  await setAvailability(first, 'pause', others);
  const create = ['service', 'create', '-d', '--name', name, '--replicas', `${replicas}`, '-p', `${port}:80`];
  await first.ok([...create, ...flags, 'whoami']);
  await until(`${name} runs`, async () => (await running(first, name)).length === replicas || undefined);
  await setAvailability(first, 'active', others);
}

/** The daemons stand still, and their containers run. */
export function stall(stalled: readonly Host[]): Heal {
  const signal = (name: NodeJS.Signals) => {
    for (const { pid } of stalled) if (pid !== undefined) process.kill(pid, name);
  };
  signal('SIGSTOP');
  return async () => signal('SIGCONT');
}

/** Drops all packets between the two groups. Clients still reach both. */
export async function cutApart(one: readonly Host[], other: readonly Host[]): Promise<Heal> {
  const nft = async (host: Host, script: string) => {
    const { code, stderr } = await host.run('nft', ['-f', '-'], `${script}\n`);
    if (code !== 0) throw new Error(`nft on ${host.name}: ${stderr}`);
  };
  const addresses = other.map(({ address }) => address).join(', ');
  const chain = (name: string, hook: string, field: string) =>
    `chain ${name} { type filter hook ${hook} priority -400; ip ${field} { ${addresses} } drop; }\n`;
  const table = `table ip apart {\n${chain('inbound', 'prerouting', 'saddr')}${chain('outbound', 'postrouting', 'daddr')}}`;
  await Promise.all(one.map((host) => nft(host, table)));
  return () => Promise.all(one.map((host) => nft(host, 'delete table ip apart')));
}
