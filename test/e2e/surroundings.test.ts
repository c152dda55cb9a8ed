/** What images expect around them, because Docker puts it there: links, files and names. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { buildImage, busyboxFiles, programFiles, pushImage } from '../fixtures/images.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster, running } from './cluster.ts';
import { type Host, Hosts, tscluster, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import { commitOf, previousProgram } from './previous-version.ts';

let hosts: Hosts;
let manager: Host;

const run = (line: string, ...rest: string[]) => manager.ok([...line.split(' '), ...rest]);
const inside = async (task: string, script: string) => (await manager.ok(['exec', task, 'sh', '-ec', script])).trim();
const create = (name: string, flags: string, image = 'busybox', script = 'exec httpd -f -h /etc') =>
  run(`service create -q --name ${name} --stop-grace-period 0s ${flags} ${image} sh -ec`, script);
const on = (index: number) => `--constraint node.hostname==${hosts.host(index).name}`;
/** By index. */
const listLinks = async (task: string) =>
  (await inside(task, 'cd /sys/class/net; for link in eth*; do echo $(cat $link/ifindex) $link; done | sort -n'))
    .replace(/\d+ /g, '')
    .split('\n');

/** The command line sorts networks by id, as Docker's does, so either may be eth0. */
async function expectOrder(task: string): Promise<void> {
  expect(await listLinks(task)).toEqual([expect.stringMatching(/eth[01]/), expect.stringMatching(/eth[01]/), 'eth2']);
  expect(await inside(task, 'ip -o -4 addr')).toMatch(/ 10\.20\.1\..*\n.* 10\.20\.2\./);
}

function push(name: string, files: object): Promise<void> {
  return pushImage(hosts.mirrors[0], `library/${name}:latest`, buildImage({ files, config: {} }));
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'sur', network: '10.203.111', count: 2 });
  manager = hosts.host(1);
  await serveLocalImages(hosts);
  const strict = ['-c', 'umask 077; exec "$@"', 'sh', process.execPath, tscluster, 'daemon'];
  await Promise.all([
    manager.startEngine('sh', [...strict, ...manager.daemonFlags, '--allow', 'device=/dev/net/tun']),
    hosts.host(2).start(['--allow', 'device=/dev/net/tun', '--snapshotter', 'native']),
  ]);
  await formCluster(hosts, 1);
  await manager.ok(beCalm);
  await run('network create --subnet 10.20.1.0/24 back');
  await run('network create --subnet 10.20.2.0/24 front');
});
afterAll(() => hosts?.down());

test('six replicas have their links in order, and reach each other by the first word of "hostname -I"', async () => {
  await push('tools', { ...busyboxFiles(), ...programFiles('/usr/bin/hostname') });
  await create('six', '--replicas 6 --network back --network front', 'tools');
  const tasks = (await running(manager, 'six')).map(({ id }) => id);
  const firsts = [];
  for (const task of tasks) {
    await expectOrder(task);
    expect(await inside(task, 'ip route | grep default')).toContain('dev eth2');
    firsts.push((await inside(task, '/usr/bin/hostname -I')).split(' ')[0]);
  }
  const ask = `for address in ${firsts.join(' ')}; do wget -qO- $address/hostname; done | sort -u | wc -l`;
  for (const task of tasks) expect(await inside(task, ask)).toBe('6');
});

test('under a strict umask, any user of a read-only container has eth0, its names and the files of Docker', async () => {
  const flags = `${on(1)} --read-only --user 1000 --hostname queue.corp.test --mount type=volume,dst=/data`;
  await create('plain', flags, 'busybox', 'exec sleep 1d');
  expect(await listLinks('plain')).toEqual(['eth0']);
  expect(await inside('plain', 'cat /.dockerenv; readlink /etc/mtab; grep -c " /proc " /etc/mtab')).toBe(
    '/proc/mounts\n1',
  );
  expect(await inside('plain', 'tail -1 /etc/hosts')).toMatch(/\tqueue\.corp\.test queue$/);
  const modes = 'stat -c %a /etc/hosts /etc/resolv.conf /etc/hostname /etc /data /.dockerenv | xargs';
  expect(await inside('plain', modes)).toBe('644 644 644 755 755 755');
  expect(statSync(join(manager.dir, 'data')).mode & 0o777).toBe(0o700);
});

test.each([1, 2])('an image whose /etc is a link gets its files, and host %i none', async (index) => {
  // On the host, the link leads to a folder that exists.
  const files = Object.entries(busyboxFiles()).filter(([path]) => !path.startsWith('/etc'));
  const etc = { '/etc': { link: hosts.dir }, [hosts.dir]: { dir: true, mode: 0o751 } };
  await push('linked', { ...Object.fromEntries(files), ...etc });
  await create(`linked${index}`, on(index), 'linked', 'exec sleep 1d');
  const script = 'cat /.dockerenv; readlink /etc /etc/mtab || readlink /etc/mtab; stat -Lc %a /etc';
  expect(await inside(`linked${index}`, script)).toMatch(/\/proc\/mounts\n751$/);
  expect(readdirSync(hosts.dir)).not.toContain('mtab');
});

test('a volume at /etc gets no mtab, and a task can mount its own', async () => {
  await create('copied', `${on(1)} --mount type=volume,dst=/etc`, 'busybox', 'exec sleep 1d');
  expect(await inside('copied', 'ls /etc')).not.toContain('mtab');
  await create('own', `${on(1)} --mount type=bind,src=/etc/debian_version,dst=/etc/mtab,ro`, 'busybox', 'sleep 1d');
  expect(await inside('own', 'stat -c %F /etc/mtab')).toBe('regular file');
});

if (isAll) {
  test('a WireGuard server that masquerades on all eth links carries a request', async () => {
    const programs = ['wireguard-go', 'wg', 'nft'].map((name) => findProgram(name));
    await push('vpn', Object.assign(busyboxFiles(), ...programs.map(programFiles)));
    const wg = async (verb: string, input = '') => (await manager.run('wg', [verb], input)).stdout.trim();
    const keys = [await wg('genkey'), await wg('genkey')];
    const bringUp = async (at: number, peer: string) =>
      `PATH=$PATH:${programs.map((path) => join(path, '..')).join(':')}; wireguard-go wg0; echo ${keys[at]} >/key
      wg set wg0 private-key /key listen-port 51820 peer ${await wg('pubkey', keys[1 - at])} ${peer}
      ip addr add 10.8.0.${at + 1}/24 dev wg0; ip link set wg0 mtu 1300 up`;
    const common = { image: 'vpn', cap_add: ['NET_ADMIN'], devices: ['/dev/net/tun'], stop_grace_period: '0s' };
    // This is what iptables writes for "-o eth+".
    const nat = `table ip nat { chain out { type nat hook postrouting priority 100; ip saddr 10.8.0.0/24 oifname "eth*" masquerade; }; }`;
    const serve = `${await bringUp(0, 'allowed-ips 10.8.0.2')}; nft '${nat}'; exec sleep 1d`;
    const peer = `endpoint ${manager.address}:51820 allowed-ips 0.0.0.0/0`;
    const connect = `${await bringUp(1, peer)}; ip route add ${hosts.outside} dev wg0; touch /up; exec sleep 1d`;
    const start = (script: string) => ({ ...common, command: ['sh', '-ec', script.replaceAll('$', () => '$$')] });
    const server = { ...start(serve), ports: ['51820:51820/udp'], sysctls: { 'net.ipv4.ip_forward': 1 } };
    const stack = JSON.stringify({ services: { server, client: start(connect) } });
    const { code, stderr } = await manager.cli('stack deploy --wait -c - vpn'.split(' '), stack);
    expect([code, stderr]).toEqual([0, expect.stringContaining('the default route use eth1')]);
    await until('the client is up', () => inside('vpn_client', 'cat /up'));
    expect(await inside('vpn_client', `timeout 20 wget -qO- ${hosts.outside}:5000/v2/`)).toBe('{}');
  });

  test('links are in order again after a power cut', async () => {
    const worker = hosts.host(2);
    await create('again', `${on(2)} --replicas 3 --network back --network front`);
    await worker.powerOff();
    await worker.plug();
    await worker.start(['--snapshotter', 'native', '--boot-id', 'another']);
    for (const slot of [1, 2, 3]) {
      await until('it runs again', () => inside(`again.${slot}`, 'true'));
      await expectOrder(`again.${slot}`);
    }
  });

  test('containers of 0.6.0 keep gw0 and their traffic through the upgrade, a full sync and a change of MTU', async () => {
    await hosts.down();
    hosts = await Hosts.up({ ...hosts.options, count: 1 });
    manager = hosts.host(1);
    const [previous] = await Promise.all([previousProgram(commitOf['0.6.0']), serveLocalImages(hosts)]);
    await manager.startEngine(process.execPath, [previous, 'daemon', ...manager.daemonFlags]);
    await formCluster(hosts, 1);
    await run('network create back');
    await create('old', '--network back -p 8080:80');
    const describeLinks = () => inside('old', 'cd /sys/class/net; grep . eth0/ifindex gw0/ifindex; ls');
    const before = await describeLinks();
    await manager.stop();
    await manager.start();
    await until('it leads again', () => manager.ok(beCalm));
    await create('new', '--network back');
    expect(await listLinks('new')).toEqual(['eth0', 'eth1']);
    await manager.run('ip', 'link set eth0 mtu 1400'.split(' '));
    for (const [task, link] of [
      ['old', 'gw0'],
      ['old', 'eth0'],
      ['new', 'eth1'],
    ])
      await until('the MTU follows', () => inside(task, `grep -x 1350 /sys/class/net/${link}/mtu`));
    expect(await describeLinks()).toBe(before);
    const hostname = await inside('old', 'hostname');
    expect(await inside('new', `wget -qO- old/hostname ${manager.address}:8080/hostname`)).toBe(
      `${hostname}\n${hostname}`,
    );
    expect(await inside('old', `wget -qO /dev/null new/hostname; wget -qO- ${hosts.outside}:5000/v2/`)).toBe('{}');
  });
}
