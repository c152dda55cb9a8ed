/**
 * Overlay networks across nodes that are namespaces of this machine. Needs root, iproute2,
 * nftables, conntrack, curl.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { between, seededRandom } from '../../../src/lib/random.ts';
import { canEncrypt } from '../../../src/worker/network/kernel/xfrm.ts';
import { execute, until } from '../../e2e/hosts.ts';
import { Lab } from '../network-lab.ts';

const lab = new Lab('tsco', 3);

const network = (
  id: string,
  vni: number,
  more: { subnets?: readonly (readonly [string, string])[]; internal?: boolean } = {},
) => ({
  id,
  name: id,
  driver: 'overlay' as const,
  vni,
  subnets: (more.subnets ?? [['10.1.0.0/24', '10.1.0.1']]).map(([subnet, gateway]) => ({ subnet, gateway })),
  internal: more.internal ?? false,
  options: {},
});
const on = (networkId: string, ...addresses: string[]) => [{ networkId, addresses }];
const service = (id: string, networkId: string, ...addresses: string[]) => ({
  id,
  name: id,
  mode: 'vip' as const,
  networks: [{ networkId, addresses, aliases: [] }],
  ports: [],
});

const bothFamilies = [
  ['10.6.0.0/24', '10.6.0.1'],
  ['fd00:6::/64', 'fd00:6::1'],
] as const;
const udpClient = `
const socket = require('dgram').createSocket('udp4');
const end = (text) => { console.log(text); process.exit(); };
setTimeout(() => end('no answer'), 3000);
socket.on('message', (text) => end(text.toString())).bind(7777, () => socket.send('?', 80, process.argv[1]));
`;
/** Connects, sends nothing, and prints how that ends. */
const waitingClient = `require('net').connect(81, process.argv[1]).on('error', ({ code }) => console.log(code)).resume();`;
const silentServer = `require('net').createServer((one) => one.on('error', () => {})).listen(81, '::', () => console.log('up'));`;

beforeAll(async () => {
  await lab.up();
  lab.networks.set('netone000000000000', network('netone000000000000', 4097));
  lab.networks.set('nettwo000000000000', network('nettwo000000000000', 4098));
  lab.services.set('web', service('web', 'netone000000000000', '10.1.0.2/24'));
  lab.services.set('other', service('other', 'nettwo000000000000', '10.1.0.2/24'));
  lab.declare(lab.node(1), 'client', 'none', on('netone000000000000', '10.1.0.11/24'));
  lab.declare(lab.node(1), 'w1', 'web', on('netone000000000000', '10.1.0.21/24'));
  lab.declare(lab.node(2), 'w2', 'web', on('netone000000000000', '10.1.0.22/24'));
  lab.declare(lab.node(3), 'w3', 'web', on('netone000000000000', '10.1.0.23/24'));
  lab.declare(lab.node(1), 'o1', 'other', on('nettwo000000000000', '10.1.0.11/24'));
  lab.declare(lab.node(2), 'o2', 'other', on('nettwo000000000000', '10.1.0.22/24'));
  await lab.tell();
  for (const taskId of lab.containers.keys()) await lab.run(taskId);
  await lab.tell();
});

afterAll(() => lab.down());

describe('an overlay network', () => {
  test('joins containers of all nodes, and sees the addresses they have', async () => {
    expect(await lab.get('client', 'http://10.1.0.21/')).toBe('w1 10.1.0.11');
    expect(await lab.get('client', 'http://10.1.0.22/')).toBe('w2 10.1.0.11');
    expect(await lab.get('w2', 'http://10.1.0.23/')).toBe('w3 10.1.0.22');
  });

  test('a virtual address leads to each endpoint in turn, and endpoints see the client', async () => {
    const answers = await lab.gets('client', 'http://10.1.0.2/', 6);
    expect(answers.toSorted()).toEqual([
      'w1 10.1.0.11',
      'w1 10.1.0.11',
      'w2 10.1.0.11',
      'w2 10.1.0.11',
      'w3 10.1.0.11',
      'w3 10.1.0.11',
    ]);
  });

  test('an endpoint reaches its own service, itself included', async () => {
    const answers = await lab.gets('w2', 'http://10.1.0.2/', 3);
    expect(answers.toSorted()).toEqual(['w1 10.1.0.22', 'w2 10.1.0.1', 'w3 10.1.0.22']);
  });

  test('two networks with the same subnet know nothing of each other', async () => {
    expect(await lab.get('o1', 'http://10.1.0.22/')).toBe('o2 10.1.0.11');
    expect(await lab.gets('o1', 'http://10.1.0.2/', 2)).toContain('o2 10.1.0.11');
    expect(await lab.get('o1', 'http://10.1.0.21/')).toMatch(/^(no answer|refused)$/);
  });

  test('a container cannot forge its source address', async () => {
    await lab.inside('client', 'ip', 'addr', 'add', '10.1.0.77/24', 'dev', 'eth0');
    expect(await lab.get('client', 'http://10.1.0.22/', '--interface', '10.1.0.77')).toBe('no answer');
    await lab.inside('client', 'ip', 'addr', 'delete', '10.1.0.77/24', 'dev', 'eth0');
    expect(await lab.get('client', 'http://10.1.0.22/')).toBe('w2 10.1.0.11');
  });

  test('an endpoint that is not active gets no connections; without any they are refused at once', async () => {
    lab.container('w1').active = false;
    lab.container('w3').active = false;
    await lab.tell();
    expect(await lab.gets('client', 'http://10.1.0.2/', 3)).toEqual(['w2 10.1.0.11', 'w2 10.1.0.11', 'w2 10.1.0.11']);
    lab.container('w2').active = false;
    await lab.tell();
    expect(await lab.get('client', 'http://10.1.0.2/')).toBe('refused');
    for (const taskId of ['w1', 'w2', 'w3']) lab.container(taskId).active = true;
    await lab.tell();
    expect(await lab.get('client', 'http://10.1.0.2/')).toMatch(/^w\d 10\.1\.0\.11$/);
  });

  test('UDP is served as well, and leaves an endpoint that is taken out though the client goes on', async () => {
    const first = await ask('client', '10.1.0.2');
    const [holder = '', address] = first.split(' ');
    expect(address).toBe('10.1.0.11');
    expect(await ask('client', '10.1.0.2')).toBe(first);
    lab.container(holder).active = false;
    await lab.tell();
    await until('another endpoint', async () => {
      const answer = await ask('client', '10.1.0.2');
      return answer.endsWith(' 10.1.0.11') && !answer.startsWith(holder) ? true : undefined;
    });
    lab.container(holder).active = true;
    await lab.tell();
  });

  test('what a node could not change is not applied there, and is retried, with the connections to what is gone', async () => {
    const node = lab.node(1);
    const inside = (...args: string[]) =>
      execute('nsenter', [`--net=/run/netns/${node.prefix}-net-netone000000`, ...args]);
    const remembered = async () =>
      (await inside('conntrack', '-L', '--reply-src', '10.1.0.22')).stdout.split('\n').filter(Boolean).length;
    await lab.gets('client', 'http://10.1.0.2/', 6);
    const before = await node.call<number>('inPlace');
    expect(before).toBeGreaterThan(0);
    expect(await remembered()).toBeGreaterThan(0);
    const gone = lab.container('w2');
    lab.containers.delete('w2');
    await node.call('refuseRules', true);
    await lab.tell();
    await lab.tell();
    expect([await node.call('inPlace'), await lab.node(3).call('inPlace')]).toEqual([before, before + 2]);
    await node.call('refuseRules', false);
    expect(await node.sync()).toMatchObject({ problems: [] });
    expect(await node.call('inPlace')).toBe(before + 2);
    await until('connections are cut', async () => ((await remembered()) === 0 ? true : undefined));
    lab.containers.set('w2', gone);
    await lab.tell();
    expect(new Set(await lab.gets('client', 'http://10.1.0.2/', 3)).size).toBe(3);
  });

  test('a full comparison of what is right changes nothing', async () => {
    for (const node of lab.nodes) await node.sync();
    for (const node of lab.nodes) expect(await node.sync()).toMatchObject({ overlay: 0, host: 0, problems: [] });
  });

  test('whatever is missing in the kernel is there again after a full comparison', async () => {
    const node = lab.node(1);
    const netns = `${node.prefix}-net-netone000000`;
    const inside = (...args: string[]) => execute('nsenter', [`--net=/run/netns/${netns}`, ...args]);
    const ports = (await inside('ip', '-br', 'link', 'show', 'type', 'veth')).stdout.split('\n').filter(Boolean);
    const damages: (readonly string[])[] = [
      ['bridge', 'fdb', 'delete', '02:42:0a:01:00:16', 'dev', 'vx4097', 'self'],
      ['bridge', 'fdb', 'delete', '02:42:0a:01:00:16', 'dev', 'vx4097', 'master'],
      ['ip', 'neigh', 'flush', 'nud', 'permanent'],
      ['nft', 'delete', 'table', 'ip', 'tsc'],
      ['nft', 'delete', 'table', 'bridge', 'tsc'],
      ['ip', 'addr', 'delete', '10.1.0.2/32', 'dev', 'br0'],
      ['ip', 'link', 'set', 'br0', 'down'],
      ['ip', 'link', 'delete', 'vx4097'],
      ['ip', 'link', 'set', 'vx4097', 'nomaster'],
      ['ip', 'link', 'delete', 'br0'],
      ['sysctl', '-qw', 'net.bridge.bridge-nf-call-iptables=0'],
      ['ip', 'link', 'set', ports[0]?.split('@')[0] ?? '', 'nomaster'],
      ['ip', 'link', 'set', ports[0]?.split('@')[0] ?? '', 'alias', 'tsc:00000000'],
      ['ip', 'link', 'add', 'v00000000', 'type', 'dummy'],
      ['ip', 'addr', 'add', '10.1.0.99/32', 'dev', 'br0'],
    ];
    for (const damage of damages) {
      await inside(...damage);
      expect(await node.sync(), damage.join(' ')).toMatchObject({ problems: [] });
      const answers = await lab.gets('client', 'http://10.1.0.2/', 3);
      expect(new Set(answers).size, `${damage.join(' ')}: ${answers.join()}`).toBe(3);
      expect(await node.sync(), damage.join(' ')).toMatchObject({ overlay: 0, problems: [] });
    }
  });

  test('a waiting client is reset: by virtual IP when the node is down, directly when the task has ended', async () => {
    const id = 'netwait00000000000';
    lab.networks.set(id, network(id, 4200, { subnets: bothFamilies }));
    lab.services.set('feed', service('feed', id, '10.6.0.2/24', 'fd00:6::2/64'));
    lab.declare(lab.node(1), 'reader', 'none', on(id, '10.6.0.10/24', 'fd00:6::10/64'));
    const feed = lab.declare(lab.node(2), 'feed', 'feed', on(id, '10.6.0.12/24', 'fd00:6::12/64'));
    await lab.tell();
    for (const taskId of ['reader', 'feed']) await lab.run(taskId);
    await lab.tell();
    const server = spawn('nsenter', [
      `--net=/run/netns/${feed.node.prefix}-feed`,
      process.execPath,
      '-e',
      silentServer,
    ]);
    onTestFinished(() => void server.kill());
    await once(server.stdout, 'data');
    const wait = async (address: string) =>
      (await lab.inside('reader', process.execPath, '-e', waitingClient, address)).stdout;
    const open = async () => (await lab.inside('reader', 'ss', '-Htn', 'state', 'established')).stdout.match(/:81\b/g);
    // Java reaches IPv4 addresses by sockets of IPv6.
    const virtual = ['10.6.0.2', '::ffff:10.6.0.2', 'fd00:6::2'].map(wait);
    const direct = ['10.6.0.12', 'fd00:6::12'].map(wait);
    await expect.poll(open).toHaveLength(5);

    feed.active = false;
    lab.silent.add(feed.node);
    await lab.tell();
    lab.silent.clear();
    await expect.poll(open).toHaveLength(2);
    expect(await Promise.all(virtual)).toEqual(Array(3).fill('ECONNABORTED\n'));

    lab.containers.delete('feed');
    await lab.tell();
    expect(await Promise.all(direct)).toEqual(Array(2).fill('ECONNABORTED\n'));
    lab.containers.set('feed', feed);
    await lab.tell();
  });

  test('has IPv6 too: addresses, virtual addresses with the client kept, and no forged ones', async () => {
    lab.networks.set('netsix000000000000', network('netsix000000000000', 4099, { subnets: bothFamilies }));
    lab.services.set('six', service('six', 'netsix000000000000', '10.6.0.2/24', 'fd00:6::2/64'));
    lab.declare(lab.node(1), 's0', 'none', on('netsix000000000000', '10.6.0.10/24', 'fd00:6::10/64'));
    lab.declare(lab.node(1), 's1', 'six', on('netsix000000000000', '10.6.0.11/24', 'fd00:6::11/64'));
    lab.declare(lab.node(2), 's2', 'six', on('netsix000000000000', '10.6.0.12/24', 'fd00:6::12/64'));
    await lab.tell();
    for (const taskId of ['s0', 's1', 's2']) await lab.run(taskId);
    await lab.tell();
    expect(await lab.get('s0', 'http://[fd00:6::12]/')).toBe('s2 fd00:6::10');
    expect((await lab.gets('s0', 'http://[fd00:6::2]/', 2)).toSorted()).toEqual(['s1 fd00:6::10', 's2 fd00:6::10']);
    expect((await lab.gets('s1', 'http://[fd00:6::2]/', 2)).toSorted()).toEqual(['s1 fd00:6::1', 's2 fd00:6::11']);
    expect((await lab.gets('s0', 'http://10.6.0.2/', 2)).toSorted()).toEqual(['s1 10.6.0.10', 's2 10.6.0.10']);
    await lab.inside('s0', 'ip', 'addr', 'add', 'fd00:6::77/64', 'dev', 'eth0', 'nodad');
    expect(await lab.get('s0', 'http://[fd00:6::12]/', '--interface', 'fd00:6::77')).toBe('no answer');
    for (const node of lab.nodes) await node.sync();
    for (const node of lab.nodes) expect(await node.sync()).toMatchObject({ overlay: 0, problems: [] });
  });

  test('may have several subnets, which reach each other', async () => {
    const subnets = [
      ['10.7.0.0/24', '10.7.0.1'],
      ['10.8.0.0/24', '10.8.0.1'],
    ] as const;
    lab.networks.set('netsub000000000000', network('netsub000000000000', 4100, { subnets }));
    lab.services.set('sub', service('sub', 'netsub000000000000', '10.7.0.2/24'));
    lab.declare(lab.node(1), 'm1', 'none', on('netsub000000000000', '10.7.0.11/24'));
    lab.declare(lab.node(2), 'm2', 'sub', on('netsub000000000000', '10.8.0.12/24'));
    lab.declare(lab.node(2), 'm3', 'none', on('netsub000000000000', '10.8.0.13/24'));
    await lab.tell();
    for (const taskId of ['m1', 'm2', 'm3']) await lab.run(taskId);
    await lab.tell();
    expect(await lab.get('m1', 'http://10.8.0.12/')).toBe('m2 10.7.0.11');
    expect(await lab.get('m1', 'http://10.7.0.2/')).toBe('m2 10.7.0.11');
    expect(await lab.get('m3', 'http://10.7.0.2/')).toBe('m2 10.8.0.13');
    expect(await lab.get('m2', 'http://10.7.0.2/')).toBe('m2 10.8.0.1');
  });

  test('goes from a node with its last container, and comes again under the same id', async () => {
    const node = lab.node(1);
    const present = async () => (await execute('ip', ['netns', 'list'])).stdout.includes(`${node.prefix}-net-netsub`);
    for (let round = 0; round < 5; round++) {
      expect(await present()).toBe(true);
      await node.call('detach', 'm1');
      if (round % 2 === 0) {
        await node.sync();
        expect(await present()).toBe(false);
      }
      await lab.run('m1');
      expect(await lab.get('m1', 'http://10.8.0.12/')).toBe('m2 10.7.0.11');
    }
  });

  test('a container of internal networks only has no way out', async () => {
    lab.networks.set('netint000000000000', { ...network('netint000000000000', 4101, {}), internal: true });
    lab.declare(lab.node(1), 'i1', 'none', on('netint000000000000', '10.1.0.31/24'));
    await lab.tell();
    await lab.run('i1');
    const routes = (await lab.inside('i1', 'ip', 'route')).stdout;
    expect(routes).not.toContain('default');
    expect((await lab.inside('client', 'ip', 'route')).stdout).toContain('default');
  });
});

test('an encrypted network joins containers as others do; a node without ESP refuses them', async () => {
  const id = 'netsealed0000000';
  const keys = [{ number: 1, secret: 'ab'.repeat(32) }];
  const subnets = [['10.9.0.0/24', '10.9.0.1']] as const;
  lab.networks.set(id, { ...network(id, 4120, { subnets }), options: { encrypted: '' }, keys });
  for (const at of [1, 2]) lab.declare(lab.node(at), `e${at}`, 'none', on(id, `10.9.0.1${at}/24`));
  await lab.tell();
  if (await canEncrypt()) {
    for (const at of [1, 2]) await lab.run(`e${at}`);
    expect(await lab.get('e1', 'http://10.9.0.12/')).toBe('e2 10.9.0.11');
    expect(await lab.node(1).sync()).toMatchObject({ overlay: 0, host: 0, problems: [] });
  } else {
    await expect(lab.run('e1')).rejects.toThrow("this node's kernel has no IPsec ESP with AES-GCM");
  }
  for (const at of [1, 2]) {
    await lab.node(at).call('detach', `e${at}`);
    lab.containers.delete(`e${at}`);
  }
  lab.networks.delete(id);
  await lab.tell();
});

describe('macvlan and ipvlan', () => {
  test.each(['macvlan', 'ipvlan'] as const)('%s puts a container on a network of the host', async (driver) => {
    const id = `lan${driver}00000000`;
    const net = driver === 'macvlan' ? '10.55.0' : '10.56.0';
    const base = { ...network(id, 0, { subnets: [[`${net}.0/24`, `${net}.1`]] }), driver, options: { parent: 'eth0' } };
    lab.networks.set(id, base);
    lab.declare(lab.node(1), `${driver}1`, 'none', on(id, `${net}.11/24`));
    lab.declare(lab.node(2), `${driver}2`, 'none', on(id, `${net}.12/24`));
    await lab.tell();
    if (driver === 'ipvlan' && !hasIpvlan()) {
      const refusal = 'no ipvlan interface on parent "eth0": the kernel of this node has no ipvlan';
      await expect(lab.run('ipvlan1')).rejects.toThrow(refusal);
      return;
    }
    await lab.run(`${driver}1`);
    await lab.run(`${driver}2`);
    expect(await lab.get(`${driver}1`, `http://${net}.12/`)).toBe(`${driver}2 ${net}.11`);
    const rules = (await lab.inside(`${driver}1`, 'ip', 'rule')).stdout;
    expect(rules).toContain(`from ${net}.11 lookup 100`);
    await lab.inside(`${driver}1`, 'ip', 'link', 'delete', 'eth0');
    expect(await lab.node(1).sync()).toMatchObject({ problems: [] });
    expect(await lab.get(`${driver}1`, `http://${net}.12/`)).toBe(`${driver}2 ${net}.11`);
    expect(await lab.node(1).sync()).toMatchObject({ overlay: 0, problems: [] });
  });

  test('a parent that is not there is said so', async () => {
    const base = network('lanmissing00000000', 0, {});
    lab.networks.set(base.id, { ...base, name: 'lan', driver: 'macvlan', options: { parent: 'eth9' } });
    await lab.tell();
    await expect(lab.node(1).attach('nolan', on(base.id, '10.1.0.40/24'))).rejects.toThrow(
      'network lan: no macvlan interface on parent "eth9": this node has no such interface',
    );
    expect(await lab.node(1).call('list')).not.toContain('nolan');
  });
});

describe('a driver that is killed', () => {
  test('at any point of any change leaves what the next one makes right', async () => {
    const node = lab.node(3);
    const random = seededRandom(7);
    for (let round = 0; round < 8; round++) {
      const [one, two] = [`k${round}a`, `k${round}b`];
      lab.declare(node, one, 'web', on('netone000000000000', `10.1.0.${100 + round}/24`));
      lab.declare(node, two, 'other', on('nettwo000000000000', `10.1.0.${100 + round}/24`));
      const gone = `k${round - 1}b`;
      const work = [
        lab.tell().catch(() => {}),
        ...[one, two].map((taskId) => node.attach(taskId, lab.container(taskId).attachments).catch(() => {})),
        ...(round > 0 ? [node.call('detach', gone).catch(() => {})] : []),
      ];
      await new Promise((resolve) => setTimeout(resolve, between(random, 0, 80)));
      await node.kill();
      await Promise.all(work);
      lab.containers.delete(gone);
      await node.open();
      await lab.tell();
      for (const taskId of [one, two]) await node.attach(taskId, lab.container(taskId).attachments);
      await node.call('detach', gone);
      await node.sync();
      expect(await node.sync(), `round ${round}`).toMatchObject({ overlay: 0, host: 0, problems: [] });
      expect(await lab.get(one, 'http://10.1.0.21/')).toBe(`w1 10.1.0.${100 + round}`);
    }
    expect(await lab.get('client', 'http://10.1.0.23/')).toBe('w3 10.1.0.11');
  });

  test('loses nothing when everything is destroyed after', async () => {
    for (const node of lab.nodes) await node.call('destroy');
    const left = (await execute('ip', ['netns', 'list'])).stdout.split('\n').map((line) => line.split(' ')[0] ?? '');
    const nodes = lab.nodes.map(({ prefix }) => `${prefix}-`);
    expect(left.filter((name) => nodes.some((prefix) => name.startsWith(prefix)))).toEqual([]);
    for (const node of lab.nodes) {
      expect((await node.run('nft', 'list', 'tables')).stdout).toBe('');
      expect((await node.run('ip', 'xfrm', 'policy')).stdout).toBe('');
      const links = (await node.run('ip', '-br', 'link')).stdout.split('\n').map((line) => line.split(/[ @]/)[0]);
      expect(links.filter(Boolean).toSorted()).toEqual(['eth0', 'lo']);
    }
  });
});

/** Not every kernel is built with it. */
function hasIpvlan(): boolean {
  const config = '/proc/config.gz';
  return !existsSync(config) || /^CONFIG_IPVLAN=[ym]/m.test(gunzipSync(readFileSync(config)).toString());
}

/** One datagram from a port that is always the same. */
async function ask(taskId: string, address: string): Promise<string> {
  const { stdout } = await lab.inside(taskId, process.execPath, '-e', udpClient, address);
  return stdout.trim();
}
