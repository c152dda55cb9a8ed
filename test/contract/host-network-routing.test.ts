/**
 * A host between two networks routes as it did before it became a node. Each node has a second
 * network with a server, and the switch is the neighbour that has a route to it.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { must } from '../e2e/hosts.ts';
import { Lab, type LabNode, outside } from './network-lab.ts';

const lab = new Lab('tschr', 3);
const [plain, router, told] = [lab.node(1), lab.node(2), lab.node(3)];
const lanOf = ({ netns }: LabNode) => `${netns}lan`;

const sh = (netns: string, script: string) => must('nsenter', [`--net=/run/netns/${netns}`, 'sh', '-ec', script]);

/** A closed port answers too, with a reset, so this needs no server. */
async function reaches(address: string): Promise<boolean> {
  const script = `curl -s --connect-timeout 1 http://${address}/ || echo $?`;
  return (await sh(lab.switch, script)).trim() === '7';
}

/** Gives the node a network with one host, behind the link that `link` creates. */
async function addNetwork(node: LabNode, prefix: string, link: (name: string) => string, name: string): Promise<void> {
  await sh(node.netns, `${link(name)}; ip addr add ${prefix}.1/24 dev ${name}; ip link set ${name} up`);
  const address = `ip addr add ${prefix}.2/24 dev ${name}; ip link set ${name} up`;
  await sh(lanOf(node), `${address}; ip route replace default via ${prefix}.1`);
  await sh(lab.switch, `ip route add ${prefix}.0/24 via ${node.underlay}`);
}

beforeAll(async () => {
  told.env = { ROUTER: '1' };
  await lab.up(async () => {
    for (const node of lab.nodes) {
      await must('ip', ['netns', 'add', lanOf(node)]);
      await sh(node.netns, `sysctl -qw net.ipv4.ip_forward=${Number(node === router)}`);
    }
  });
  await lab.serveOutside();
  for (const node of lab.nodes) {
    const cable = (name: string) => `ip link add ${name} type veth peer name ${name} netns ${lanOf(node)}`;
    await addNetwork(node, `192.168.${node.index}`, cable, 'wan');
  }
  await lab.runWeb(plain);
});
afterAll(() => lab.down());

test('a host that did not route does not begin to, and one that did or is told to does', async () => {
  expect(await Promise.all([1, 2, 3].map((at) => reaches(`192.168.${at}.2`)))).toEqual([false, true, true]);
  expect(await plain.call('unrouted')).toBeGreaterThan(0);
  expect(await router.call('unrouted')).toBe(0);
});

test('its containers are reached, and reach the outside', async () => {
  expect(await lab.askWeb(plain.underlay)).toEqual([`w1 ${outside}`]);
  expect(await lab.askWeb(router.underlay)).toEqual([`w1 ${outside}`]);
  expect(await lab.get('w1', `http://${outside}/`)).toBe(`outside ${plain.underlay}`);
});

test('the rule outlives the daemon and a flush of the firewall', async () => {
  await plain.kill();
  await plain.open();
  await lab.tell();
  await sh(plain.netns, 'nft flush ruleset');
  await plain.sync();
  expect(await reaches('192.168.1.2')).toBe(false);
});

test('a bridge that comes later is routed', async () => {
  const bridge = (name: string) =>
    `ip link add ${name} type bridge; ip link add port up master ${name} type veth peer name ${name} netns ${lanOf(plain)}`;
  await addNetwork(plain, '192.168.9', bridge, 'docker0');
  await expect.poll(() => reaches('192.168.9.2')).toBe(true);
});

test('a tunnel that comes later is routed', async () => {
  const tunnel = (own: string, other: string) =>
    `ip link add vpn0 type vxlan id 7 dstport 4999 local ${own} remote ${other}`;
  await sh(lanOf(plain), tunnel('192.168.1.2', '192.168.1.1'));
  await addNetwork(plain, '192.168.8', () => tunnel('192.168.1.1', '192.168.1.2'), 'vpn0');
  await expect.poll(() => reaches('192.168.8.2')).toBe(true);
});
