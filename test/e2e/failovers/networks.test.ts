/**
 * Networks on four real hosts: after every kind of change the whole matrix of names, addresses and
 * ports is held against the store. Three managers and a worker; the services stay over the whole
 * file, each test changes something and puts it right again.
 */
import { readFileSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { isAll } from '../../support/tier.ts';
import { beCalm, beQuick, containers, leaderOf } from '../cluster.ts';
import { type Host, type Hosts, until } from '../hosts.ts';
import { failuresOf, Load, type Odd } from '../load.ts';
import { httpPort, isNobody } from '../matrix.ts';
import { Bed } from '../networks.ts';
import type { Probe } from '../probers.ts';
import { call, hostnameOf, truth } from '../truth.ts';

let bed: Bed;
let hosts: Hosts;
let first: Host;

beforeAll(async () => {
  bed = await Bed.up();
  ({ hosts, first } = bed);
  const ports = ['-p', '8080:80', '-p', '9000:9000/udp'];
  // That no request is lost can only be had by those who say when they are ready.
  const health = ['--health-cmd', 'wget -q -O /dev/null http://127.0.0.1/', '--health-interval', '5s'];
  const start = ['--health-start-period', '10s', '--health-start-interval', '100ms', '--update-order', 'start-first'];
  const quick = ['--update-parallelism', '2', '--update-monitor', '200ms'];
  await bed.create('web', 4, '--network', 'front', ...ports, ...health, ...start, ...quick);
  const masqueraded = ['-p', 'published=8082,target=80,source=masquerade'];
  await bed.create('api', 2, '--network', 'front', '--network', 'name=back,alias=backend', ...masqueraded);
  const own = ['-p', 'mode=host,published=8083,target=80', '-p', 'mode=host,published=9083,target=9000,protocol=udp'];
  await bed.create('db', 2, '--network', 'back', '--endpoint-mode', 'dnsrr', ...own);
  await bed.create('other', 2, '--network', 'same-subnet');
  await bed.settled();
});
afterAll(() => bed?.down());

describe('the matrix of names, addresses and ports is what the store says', () => {
  test('once everything runs', async () => {
    await bed.matrix();
    const now = await truth(first);
    expect(now.endpoints).toHaveLength(10);
    expect(now.endpoints.filter(({ service }) => service === 'db').map(({ hostPorts }) => hostPorts.length)).toEqual([
      2, 2,
    ]);
    expect(now.services.find(({ name }) => name === 'api')?.vips.size).toBe(2);
  });

  test('after kill -9 and restart of the daemon on each host, while names there go on being answered', async () => {
    for (const group of isAll ? [[1], [2], [3, 4]] : [[1], [3, 4]]) {
      const ask = hosts.host(group.includes(1) ? 2 : 1);
      await Promise.all(group.map((index) => killAndStart(hosts.host(index), ask)));
      await bed.matrix(hosts.hosts, ask);
    }
  });

  if (isAll)
    test('after the leader changed', async () => {
      const leader = await leaderOf(hosts, first);
      const other = hosts.hosts.find((host) => host !== leader && host.index <= 3) ?? first;
      await leader.stop('SIGTERM');
      await until('another leader', async () => {
        const next = await leaderOf(hosts, other).catch(() => leader);
        return next === leader ? undefined : next;
      });
      await leader.start();
      await bed.allReady(other);
      await bed.settled(other);
      await bed.matrix(hosts.hosts, other);
    });

  test('with fifty more services; after they are gone, and a network was removed and made again', async () => {
    const names = Array.from({ length: 50 }, (_, at) => `s${at}`);
    const spec = (name: string, at: number) => ({
      Name: name,
      TaskTemplate: {
        ContainerSpec: { Image: 'whoami', DNSConfig: { Nameservers: [hosts.outside] } },
        Networks: [{ Target: 'front' }],
      },
      Mode: { Replicated: { Replicas: at < 3 ? 1 : 0 } },
    });
    for (const [at, name] of names.entries()) await call(first, 'POST', '/services/create', spec(name, at));
    for (const name of names.slice(0, 3)) bed.wanted.set(name, 1);
    await bed.scale('s0', 2);
    await bed.matrix();

    await bed.remove('other', ...names);
    await removed('same-subnet');
    await bed.createSameSubnet();
    await bed.create('other', 2, '--network', 'same-subnet');
    await bed.settled();
    await bed.matrix();
    const now = await truth(first);
    const [front = ''] = [...now.networks].find(([, name]) => name === 'front') ?? [];
    expect(bed.seen.namesGone([front], now)).toHaveLength(8); // so that it was asked for what is gone
    expect(bed.seen.addressesGone(front, now)).toHaveLength(8);
  });
});

/** The daemon: containers keep running, and resolve names all the time. */
async function killAndStart(host: Host, ask: Host): Promise<void> {
  const before = await containers(hosts, host);
  const names = await askNames(host, ask);
  try {
    await host.stop('SIGKILL');
    await names.phase('no daemon');
    const starting = names.phase('starting');
    await host.start();
    await starting;
    const joining = names.phase('joining');
    await bed.allReady(ask);
    await bed.settled(ask);
    await joining;
  } finally {
    expect([host.name, failuresOf(await names.stop())]).toEqual([host.name, []]);
  }
  expect(await containers(hosts, host)).toEqual(before);
}

/** Questions from inside a container on that host, about what stays as it is. */
async function askNames(host: Host, ask: Host): Promise<Load> {
  const now = await truth(ask);
  const { netns } = await bed.inside('web', { on: (one) => one === host, ask });
  const [network = ''] = now.endpoints.find(({ service }) => service === 'web')?.addresses.keys() ?? [];
  const web = now.services.find(({ name }) => name === 'web')?.vips.get(network) ?? [];
  const api = now.endpoints.filter(({ service }) => service === 'api');
  const tasks = api.flatMap(({ addresses }) => addresses.get(network) ?? []);
  expect([web.length, tasks.length]).toEqual([1, 2]);
  return new Load(netns, [
    { kind: 'dns', name: 'web', expected: web },
    { kind: 'dns', name: 'tasks.api', expected: [...tasks].sort() },
  ]);
}

/** As soon as nothing uses it any more. */
async function removed(network: string): Promise<void> {
  await until(`${network} is free`, async () =>
    (await first.cli(['network', 'rm', network])).code === 0 ? true : undefined,
  );
}

describe('a service that runs may be changed', () => {
  const update = async (changes: Readonly<Record<string, readonly string[]>>) => {
    await Promise.all(
      Object.entries(changes).map(([name, flags]) => first.ok(['service', 'update', '-q', ...flags, name])),
    );
    await bed.settled();
    await bed.matrix();
  };
  const quick = ['--drain-delay', '200ms', '--update-monitor', '200ms'];
  const find = async (name: string) => (await truth(first)).services.find((service) => service.name === name);

  test('in its networks, ports and endpoint mode; a published port moves from one to another', async () => {
    await bed.create('alpha', 2, '--network', 'front', ...quick);
    await bed.create('beta', 1, '--network', 'front', ...quick);
    await bed.settled();

    await update({ alpha: ['--network-add', 'name=back,alias=alef'], beta: ['--endpoint-mode', 'dnsrr'] });
    expect((await find('alpha'))?.vips.size).toBe(2);
    expect((await find('beta'))?.dnsrr).toBe(true);

    await update({ alpha: ['--network-rm', 'front', '--publish-add', '8070:80'], beta: ['--endpoint-mode', 'vip'] });
    expect((await find('alpha'))?.vips.size).toBe(1);
    expect((await find('alpha'))?.ports.map(({ published }) => published)).toEqual([8070]);
    expect((await find('beta'))?.vips.size).toBe(1);

    await first.ok(['service', 'update', '-d', '--publish-rm', '80', 'alpha']);
    await until('the port is free', async () => ((await find('alpha'))?.ports.length === 0 ? true : undefined));
    await update({ beta: ['--publish-add', '8070:80'] });

    await bed.remove('beta');
    await bed.create('gamma', 1, '--network', 'front', '-p', '8070:80', ...quick);
    await bed.settled();
    await bed.matrix();
    await bed.remove('alpha', 'gamma');
    await until('they are gone', async () => ((await truth(first)).services.length === 4 ? true : undefined));
    await bed.matrix();
    expect(bed.seen.portsGone('n1', await truth(first))).toContainEqual({ protocol: 'tcp', published: 8070 });
  });
});

describe('names that are not of the cluster come from the world outside', () => {
  const question: Probe = { kind: 'dns', name: 'world.test', type: 'A' };

  test('to a container on a network', async () => {
    const { netns } = await bed.inside('web');
    expect(await bed.ask(netns, [question])).toEqual([['192.0.2.1']]);
  });

  test('to a container on none of the cluster’s networks', async () => {
    await bed.create('plain', 1);
    try {
      await bed.settled();
      const { netns, pid } = await bed.inside('plain');
      expect(readFileSync(`/proc/${pid}/root/etc/resolv.conf`, 'utf8')).toMatch(/^nameserver 127\.0\.0\.11$/m);
      expect(await bed.ask(netns, [question])).toEqual([['192.0.2.1']]);
    } finally {
      await bed.remove('plain');
    }
  });
});

describe('isolation', () => {
  test('tasks of other networks cannot be reached, whatever is tried', async () => {
    const now = await truth(first);
    const [back = ''] = [...now.networks].find(([, name]) => name === 'back') ?? [];
    const addresses = now.endpoints
      .filter(({ service }) => service === 'db')
      .flatMap((endpoint) => endpoint.addresses.get(back) ?? []);
    expect(addresses.length).toBeGreaterThan(0);
    const probes: Probe[] = addresses.map((host) => ({ kind: 'http', host, port: httpPort, silent: true }));
    const { netns } = await bed.inside('web');
    for (const answer of await bed.ask(netns, probes)) expect([answer, isNobody(answer)]).toEqual([answer, true]);
  });

  test('the same address on two networks leads to two services', async () => {
    const now = await truth(first);
    const vip = (name: string) => [...(now.services.find((one) => one.name === name)?.vips.values() ?? [])].flat()[0];
    const host = vip('web') ?? '';
    expect([host, vip('other')]).toEqual(['10.77.0.2', '10.77.0.2']); // the subnets are the same, and both were the first there
    for (const service of ['web', 'other']) {
      const { netns } = await bed.inside(service);
      const answers = await bed.ask(netns, Array(8).fill({ kind: 'http', host, port: httpPort }));
      const ids = now.endpoints.filter((one) => one.service === service).map(hostnameOf);
      for (const answer of answers) expect(ids).toContain(String(answer).split(' ')[0]);
    }
  });
});

test('on a shared network, each stack reaches its own service, and a proxy all by their full names', async () => {
  // Only the first one's own network comes before `shared` in the alphabet.
  const stacks = ['acme', 'shop', 'staging'];
  const networks = { shared: { external: true } };
  const common = { image: 'whoami', dns: [hosts.outside], networks: ['default', 'shared'] };
  const deploy = (stack: string, services: object) => {
    for (const key of Object.keys(services)) bed.wanted.set(`${stack}_${key}`, 1);
    return first.ok(['stack', 'deploy', '-d', '-c', '-', stack], JSON.stringify({ services, networks }));
  };
  /** Counts the containers that answer 100 requests, each with its own lookup. */
  const countAnswers = async (service: string, name: string) => {
    const { id } = await bed.inside(service);
    const script = `for i in $(seq 100); do wget -qO- http://${name}/ || echo failed; done`;
    const lines = (await first.ok(['exec', id, 'sh', '-c', script])).trim().split('\n');
    return [...Map.groupBy(lines, (line) => line.split(' ')[0])].map(([who, all]) => `${all.length} ${who}`);
  };
  await first.ok(['network', 'create', '-d', 'overlay', 'shared']);
  try {
    for (const stack of stacks) await deploy(stack, { api: { ...common, hostname: `${stack}-api` }, web: common });
    await deploy('edge', { proxy: { ...common, networks: ['shared'] } });
    await bed.settled();
    for (const stack of stacks) {
      for (const [service, name] of [
        [`${stack}_web`, 'api'],
        ['edge_proxy', `${stack}_api`],
      ]) {
        const { id } = await bed.inside(service);
        const request = ['exec', id, 'wget', '-qO-', `http://${stack}_api/`];
        // A node learns of a running task a moment after the store.
        await until(`${stack}_api serves`, async () => ((await first.cli(request)).code === 0 ? true : undefined));
        expect([service, await countAnswers(service, name)]).toEqual([service, [`100 ${stack}-api`]]);
      }
    }
  } finally {
    for (const name of bed.wanted.keys()) if (name.includes('_')) bed.wanted.delete(name);
    await first.ok(['stack', 'rm', ...stacks, 'edge']);
    await removed('shared');
  }
});

/**
 * Requests to `web`: through the published port of two hosts, and from a container, through its
 * name and virtual address.
 */
async function loads(entries: readonly Host[], client: (host: Host) => boolean): Promise<readonly Load[]> {
  const [vip = ''] = [
    ...((await truth(first)).services.find(({ name }) => name === 'web')?.vips.values() ?? []),
  ].flat();
  const { netns } = await bed.inside('api', { on: client });
  return [
    new Load(
      undefined,
      [...entries, ...entries].map(({ address }) => ({ kind: 'http', host: address, port: 8080 })),
    ),
    new Load(netns, [
      { kind: 'http', name: 'web', port: httpPort },
      { kind: 'http', host: vip, port: httpPort },
    ]),
  ];
}

const phaseOf = (all: readonly Load[], name: string) => Promise.all(all.map((load) => load.phase(name)));
const oddOf = async (all: readonly Load[]) => (await Promise.all(all.map((load) => load.stop()))).flat();

describe('no request is lost', () => {
  test('while the service is updated both ways, scaled, and a node is drained; the matrix is right after each', async () => {
    const n3 = hosts.host(3);
    const all = await loads([hosts.host(2), hosts.host(4)], (host) => host !== n3);
    const update = (...flags: readonly string[]) => first.ok(['service', 'update', '-q', ...flags, 'web']);
    const changes: Record<string, () => Promise<unknown>> = {
      'update start-first': () => update('--env-add', 'ROUND=2'),
      'update stop-first': () => update('--update-order', 'stop-first', '--env-add', 'ROUND=3'),
      'scale down': () => bed.scale('web', 2),
      'scale up': () => bed.scale('web', 4),
      drain: async () => {
        const onN3 = async () => (await bed.tasksOf('web')).some(({ node }) => node === 'n3');
        expect(await onN3()).toBe(true);
        await first.ok(['node', 'update', '--availability', 'drain', 'n3']);
        await until('n3 is empty', async () => ((await onN3()) ? undefined : true));
      },
    };
    let odd: readonly Odd[] = [];
    try {
      for (const [name, change] of Object.entries(changes)) {
        const asked = phaseOf(all, name);
        await change();
        await bed.settled();
        await asked;
        await bed.matrix();
      }
    } finally {
      odd = await oddOf(all);
      await first.ok(['node', 'update', '--availability', 'active', 'n3']);
    }
    expect(failuresOf(odd)).toEqual([]);
  });

  test('when a host dies, but for those under way to it; the matrix is right without it, and when it is back', async () => {
    await first.ok(beQuick);
    const leader = await leaderOf(hosts, first);
    const tasks = await bed.tasksOf('web');
    const victim = hosts.hosts.find(
      (host) => host !== leader && host !== first && tasks.some(({ node }) => node === host.name),
    );
    if (victim === undefined) throw new Error('no host to cut off');
    const others = hosts.hosts.filter((host) => host !== victim);
    const all = await loads(others.slice(0, 2), (host) => host !== victim);
    let odd: readonly Odd[] = [];
    let [cutAt, deadAt] = [0, 0];
    try {
      await phaseOf(all, 'before');
      const dying = phaseOf(all, 'dead');
      cutAt = Date.now();
      await victim.cut();
      deadAt = Date.now();
      await bed.isDown(victim);
      await first.ok(beCalm);
      await bed.settled();
      await dying;
      await phaseOf(all, 'known to be dead');
      await bed.matrix(others);
      const back = phaseOf(all, 'back');
      await victim.heal();
      await bed.allReady();
      await bed.settled();
      await back;
      await bed.matrix();
    } finally {
      odd = await oddOf(all);
      await victim.heal();
      await first.ok(beCalm);
    }
    // What had reached the host when it died is lost. What began later is answered, once the host
    // is known to be dead.
    const isUnderWay = ({ at, ms }: Odd) => at <= deadAt && at + ms >= cutAt;
    expect(failuresOf(odd.filter((one) => !isUnderWay(one)))).toEqual([]);
    expect(odd.some(({ phase }) => phase === 'dead')).toBe(true); // or nothing was sent to that host
  });
});

describe('ports', () => {
  test('one that another program has is reported, and works elsewhere', async () => {
    const host = hosts.host(4);
    const program = host.run('busybox', ['nc', '-l', '-p', '8090', '-e', 'true']);
    try {
      await until('the program listens', async () =>
        (await host.run('ss', ['-Hltn', 'sport = :8090'])).stdout.includes(':8090') ? true : undefined,
      );
      await bed.create('busy', 1, '-p', '8090:80');
      await bed.settled();
      await until('the problem is shown', async () =>
        (await first.ok(['service', 'explain', 'busy'])).includes('8090') ? true : undefined,
      );
      await until('the others answer', async () => {
        const answers = await bed.ask(undefined, [
          { kind: 'http', host: hosts.host(1).address, port: 8090 },
          { kind: 'http', host: hosts.host(3).address, port: 8090 },
        ]);
        for (const answer of answers) expect(answer).toMatch(new RegExp(`^[0-9a-z]{12} ${hosts.outside}$`));
        return true;
      });
    } finally {
      await host.run('busybox', ['nc', '127.0.0.1', '8090']); // it ends with its first connection
      await program;
      await bed.remove('busy');
    }
  });

  test('two services cannot publish the same one; an automatic one is chosen and shown', async () => {
    const taken = await first.cli(['service', 'create', '-d', '--name', 'late', '-p', '8080:80', 'whoami']);
    expect([taken.code, taken.stderr]).toEqual([
      1,
      expect.stringContaining("port '8080' is already in use by service 'web'"),
    ]);
    await bed.create('auto', 1, '-p', '80');
    await bed.settled();
    const [port] = (await truth(first)).services.find(({ name }) => name === 'auto')?.ports ?? [];
    expect(port?.published).toBeGreaterThanOrEqual(30_000);
    await bed.matrix();
    await bed.remove('auto');
  });

  test('in host mode may be bound to one address, or get a number that the node chooses and shows', async () => {
    const bound = ['-p', 'mode=host,target=80,published=8097,host_ip=127.0.0.1'];
    await bed.create('pinned', 1, ...bound, '-p', 'mode=host,target=80');
    await bed.settled();
    const { host } = await bed.inside('pinned');
    const shown = await first.ok(['service', 'ps', 'pinned', '--format', '{{.Ports}}']);
    const chosen = Number(/\*:(\d+)->80\/tcp/.exec(shown)?.[1]);
    expect(shown).toContain('127.0.0.1:8097->80/tcp');
    expect(chosen).toBeGreaterThanOrEqual(32_768);
    await until('both answer', async () => {
      const [own] = await bed.ask(undefined, [{ kind: 'http', host: host.address, port: chosen }]);
      expect(own).toMatch(new RegExp(`^[0-9a-z]{12} ${hosts.outside}$`));
      expect((await host.run('curl', ['-s', 'http://127.0.0.1:8097/'])).stdout).toMatch(/^[0-9a-z]{12} /);
      return true;
    });
    const [elsewhere] = await bed.ask(undefined, [{ kind: 'http', host: host.address, port: 8097 }]);
    expect(elsewhere).not.toMatch(/^[0-9a-z]{12} /);
    await bed.remove('pinned');
  });
});

test('removing everything leaves nothing of it on any host', async () => {
  await bed.create('kept', 4, '-p', '8099:80');
  await bed.settled();
  await bed.matrix();
  const published = bed.seen.ports.map(({ published: port }) => port);
  expect(published).toEqual(expect.arrayContaining([8080, 9000, 8082, 8083, 9083, 8099]));
  for (const host of hosts.hosts) {
    const found = await remains(host, published);
    const kinds = ['link', 'namespace', 'listener', 'ingress_ports', 'reserved_ports', 'admitted'];
    expect([host.name, kinds.filter((kind) => found.every((one) => !one.startsWith(`${kind} `)))]).toEqual([
      host.name,
      [],
    ]);
  }
  await bed.remove(...bed.wanted.keys());
  for (const name of ['front', 'same-subnet', 'back']) await removed(name);
  for (const host of hosts.hosts) {
    await until(`${host.name} is clean`, async () => {
      const found = await remains(host, published);
      if (found.length > 0) throw new Error(found.join(', '));
      return true;
    });
  }
});

interface NftSet {
  readonly name: string;
  readonly elem?: readonly unknown[];
}

/** What there is in the kernel for services and tasks. */
async function remains(host: Host, ports: readonly number[]): Promise<readonly string[]> {
  const links = (await host.run('ip', ['-o', 'link', 'show', 'type', 'veth'])).stdout;
  const namespaces = (await readdir('/run/netns')).filter((name) => name.startsWith(`${host.containerdNamespace}-`));
  const listeners = (await host.run('ss', ['-Hltun'])).stdout
    .split('\n')
    .map((line) => Number(/:(\d+) /.exec(line)?.[1]));
  const { nftables } = JSON.parse((await host.run('nft', ['-j', 'list', 'table', 'ip', 'tsc'])).stdout) as {
    readonly nftables: readonly { readonly set?: NftSet; readonly map?: NftSet }[];
  };
  const sets = nftables.flatMap(({ set, map }) => set ?? map ?? []);
  const named = (name: string) => sets.find((set) => set.name === name)?.elem?.length ?? 0;
  expect(named('nodes')).toBe(hosts.hosts.length - 1); // that this is how to count them
  const forServices = sets.map(({ name }) => name).filter((name) => !['nodes', 'entries', 'managers'].includes(name));
  return [
    ...[...links.matchAll(/: (tscg[0-9a-f]{8})@/g)].map(([, link]) => `link ${link}`),
    ...namespaces.map((name) => `namespace ${name}`),
    ...ports.filter((port) => listeners.includes(port)).map((port) => `listener ${port}`),
    ...forServices.filter((name) => named(name) > 0).map((name) => `${name} with ${named(name)}`),
  ];
}
