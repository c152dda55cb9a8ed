/** Cluster queries shared by the demo and the end-to-end tests. */
import { execute, type Host, type Hosts, until } from './hosts.ts';

/** `service create` of three nginx tasks that answer on port 8080 of their hosts. */
export const createWeb = [
  ...['service', 'create', '-d', '--name', 'web', '--replicas', '3'],
  ...['--publish', 'mode=host,target=80,published=8080', 'nginx'],
];

/**
 * Lengthens the node grace period: on a busy machine a daemon can miss three heartbeats, and its
 * tasks would move.
 */
export const beCalm = ['update', '--node-grace', '1m'];
/** Restores the default grace period, for failover tests. */
export const beQuick = ['update', '--node-grace', '3s'];
/** Moves the nightly backup half a day away, so that it does not begin in the middle of a test. */
export const postponeBackups = ['update', '--backup-schedule', `30 ${(new Date().getUTCHours() + 12) % 24} * * *`];

/** A target for `tscluster` commands. */
type Asked = Pick<Host, 'ok'>;

export interface TaskRow {
  readonly id: string;
  readonly name: string;
  readonly node: string;
  readonly desired: string;
  readonly state: string;
  readonly error: string;
}

/**
 * Makes host 1 a cluster and joins `nodes` hosts in all: `managers` become managers, the rest
 * workers. Waits until all are ready. By default the data path is plain, since a kernel without
 * WireGuard makes the tunnel slow.
 */
export async function formCluster(
  hosts: Hosts,
  managers: number,
  nodes = hosts.hosts.length,
  initFlags: readonly string[] = ['--data-path', 'plain'],
): Promise<void> {
  const first = hosts.host(1);
  const members = hosts.hosts.slice(0, nodes);
  await Promise.all(members.filter((host) => !host.alive).map((host) => host.start()));
  await first.ok(['init', ...initFlags]);
  const tokens = {
    manager: (await first.ok(['join-token', 'manager', '-q'])).trim(),
    worker: (await first.ok(['join-token', 'worker', '-q'])).trim(),
  };
  await Promise.all(
    members
      .slice(1)
      .map((host) =>
        host.ok(['join', '--token', host.index <= managers ? tokens.manager : tokens.worker, `${first.address}:2377`]),
      ),
  );
  await until('all nodes ready', async () => {
    const table = await nodeTable(first);
    const ready = table.filter((node) => node.status === 'Ready').length === nodes;
    const voters = table.filter((node) => ['Leader', 'Reachable'].includes(node.manager)).length === managers;
    return ready && voters ? true : undefined;
  });
}

export async function nodeTable(
  host: Asked,
): Promise<readonly { id: string; hostname: string; status: string; availability: string; manager: string }[]> {
  const text = await host.ok([
    'node',
    'ls',
    '--format',
    '{{.ID}}|{{.Hostname}}|{{.Status}}|{{.Availability}}|{{.ManagerStatus}}',
  ]);
  return rows(text).map(([id = '', hostname = '', status = '', availability = '', manager = '']) => ({
    id,
    hostname,
    status,
    availability,
    manager,
  }));
}

export async function taskTable(
  host: Asked,
  service: string,
  filter: readonly string[] = [],
): Promise<readonly TaskRow[]> {
  const filters = filter.flatMap((one) => ['--filter', one]);
  const format = '{{.ID}}|{{.Name}}|{{.Node}}|{{.DesiredState}}|{{.CurrentState}}|{{.Error}}';
  const text = await host.ok(['service', 'ps', service, '--no-trunc', ...filters, '--format', format]);
  return rows(text).map(([id = '', name = '', node = '', desired = '', state = '', error = '']) => ({
    id,
    name: slotName(name, id),
    node,
    desired,
    state,
    error,
  }));
}

/** `web.1` of `\\_ web.1.<task id>`. */
function slotName(name: string, id: string): string {
  return name.replace(/^ *\\_ /, '').replace(`.${id}`, '');
}

export async function leaderOf<H extends Pick<Host, 'name'>>(
  hosts: { readonly hosts: readonly H[] },
  ask: Asked,
): Promise<H> {
  const leader = (await nodeTable(ask)).find((node) => node.manager === 'Leader');
  const host = hosts.hosts.find((candidate) => candidate.name === leader?.hostname);
  if (host === undefined) throw new Error('no leader shown by node ls');
  return host;
}

/** Tasks whose desired and observed states are `running`, except on down nodes. */
export async function running(ask: Asked, service: string): Promise<readonly TaskRow[]> {
  const table = await taskTable(ask, service, ['desired-state=running']);
  const isKnown = (task: TaskRow) => !/^"?node .* is down/.test(task.error);
  return table.filter((task) => task.desired === 'Running' && task.state.startsWith('Running') && isKnown(task));
}

/** Running container processes of one host as containerd itself reports them: id → pid. */
export async function containers(hosts: Hosts, host: Host): Promise<ReadonlyMap<string, number>> {
  const args = ['--address', hosts.containerdSocket, '--namespace', host.containerdNamespace, 'tasks', 'ls'];
  // A daemon that is killed while a health check starts leaves the shim waiting for a reader of the
  // check's output. The container runs on, but its state is unknown until the next check, or for 30 s.
  const listing = await until(`the shims of ${host.name} answer`, async () => {
    const { stdout } = await execute('ctr', args);
    return /\sUNKNOWN$/m.test(stdout) ? undefined : stdout;
  });
  const found = [...listing.matchAll(/^(\S+)\s+(\d+)\s+RUNNING$/gm)].map(
    ([, id, pid]) => [id ?? '', Number(pid)] as const,
  );
  return new Map(found);
}

/** `host → container ids`, as text that can be compared. */
export async function containerMap(hosts: Hosts): Promise<string> {
  const maps = await Promise.all(
    hosts.hosts.map(
      async (host) =>
        `${host.name}: ${[...(await containers(hosts, host)).entries()]
          .map(([id, pid]) => `${id}/${pid}`)
          .sort()
          .join(' ')}`,
    ),
  );
  return maps.join('\n');
}

/** The body of `http://address:port/`, or undefined when no server answers in 500 ms. */
export async function page(address: string, port: number): Promise<string | undefined> {
  try {
    const answer = await fetch(`http://${address}:${port}/`, {
      signal: AbortSignal.timeout(500),
      headers: { connection: 'close' },
    });
    return answer.ok ? await answer.text() : undefined;
  } catch {
    return undefined;
  }
}

function rows(text: string): string[][] {
  return text
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => line.split('|'));
}
