/** n2 and n3 share another program's VXLAN, laid out as Swarm's. Each test continues the last. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { nodeTable } from './cluster.ts';
import { execute, type Host, Hosts, must } from './hosts.ts';

let hosts: Hosts;
let n1: Host, n2: Host, n3: Host;

const refusal = { code: 1, stderr: expect.stringMatching(/another program .* udp\/4789.*--take-data-path-port/) };
const theirs = (host: Host) => `${host.containerdNamespace}-other-program`;
const hasIngress = async (host: Host) => (await host.run('ip', ['link', 'show', 'ing0', 'up'])).stdout !== '';
const joinLine = async () => ['join', '--token', (await n1.ok(['join-token', '-q', 'worker'])).trim(), n1.address];
const ping = async () =>
  (await execute('nsenter', [`--net=/run/netns/${theirs(n2)}`, 'busybox', 'ping', '-c1', '192.168.9.3'])).code;

/** Only its socket stays in the host's namespace. */
async function addVxlan(host: Host, netns: string, peer: Host): Promise<void> {
  await must('ip', ['netns', 'add', netns]);
  const link = `link add vx4097 type vxlan id 4097 dstport 4789 remote ${peer.address}\nlink set vx4097 netns ${netns}`;
  await must('ip', ['-n', host.namespace, '-batch', '-'], link);
  await must('ip', ['-n', netns, '-batch', '-'], `addr add 192.168.9.${host.index}/24 dev vx4097\nlink set vx4097 up`);
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'fvx', network: '10.206.78', count: 3 });
  [n1, n2, n3] = hosts.hosts;
  await Promise.all([n1.start(), n2.start()]);
  await addVxlan(n2, theirs(n2), n3);
  await addVxlan(n3, theirs(n3), n2);
});
afterAll(() => hosts?.down());

test('a cluster on another port leaves that traffic alone', async () => {
  await n1.ok(['init', '--data-path', 'encrypted', '--data-path-port', '4800']);
  await n2.ok(await joinLine());
  await expect.poll(() => hasIngress(n2)).toBe(true);
  expect(await ping()).toBe(0);
  for (const host of [n2, n1]) await host.ok(['leave', '--force']);
});

test("the leftovers of a node's networks and of its ingress link stop nothing", async () => {
  const leftover = `${n1.containerdNamespace}-net-left`;
  await addVxlan(n1, leftover, n3);
  await n1.ok(['init', '--data-path', 'plain']);
  await expect.poll(() => hasIngress(n1)).toBe(true);
  await n1.stop();
  await execute('ip', ['netns', 'delete', leftover]);
  rmSync(join(n1.dir, 'data'), { recursive: true });
  await n1.start();
  expect(await hasIngress(n1)).toBe(true);
  await n1.ok(['init', '--data-path', 'plain']);
});

test('a first init and a first join on that port stop, and change nothing', async () => {
  expect(await n2.cli(['init', '--data-path', 'plain'])).toMatchObject(refusal);
  expect(await n2.cli(await joinLine())).toMatchObject(refusal);
  expect(await ping()).toBe(0);
  expect((await n2.run('nft', ['list', 'tables'])).stdout).toBe('');
  expect(await nodeTable(n1)).toHaveLength(1);
});

test('the flag goes on, and no later join or start needs it', async () => {
  const line = await joinLine();
  await n2.ok([...line, '--take-data-path-port']);
  await expect.poll(() => hasIngress(n2)).toBe(true);
  await n2.ok(['leave']);
  await n2.ok(line);
  await expect.poll(() => hasIngress(n2)).toBe(true);
  // As a member of an earlier release after a boot.
  await n2.stop();
  rmSync(join(n2.dir, 'data/data-path-port'));
  await n2.run('ip', ['link', 'delete', 'ing0']);
  await n2.start();
  expect(await n2.ok(line)).toContain('back in its cluster');
  await expect.poll(() => hasIngress(n2)).toBe(true);
  await n2.ok(['leave']);
  await n2.ok(['init', '--data-path', 'plain']);
  await n2.ok(['leave', '--force']);
  rmSync(join(n2.dir, 'data/data-path-port'));
  await n2.ok(['init', '--data-path', 'plain', '--take-data-path-port']);
});

test('a restore and a recovery do not stop', async () => {
  const file = join(hosts.dir, 'state.backup');
  const token = await n1.ok(['join-token', '-q', 'manager']);
  await n1.ok(['backup', file]);
  await n1.stop();
  await n3.start();
  expect(await n3.cli(['init', '--data-path', 'plain'])).toMatchObject(refusal);
  await n3.ok(['restore', file], token);
  await n3.ok(['init', '--force-new-cluster']);
});
