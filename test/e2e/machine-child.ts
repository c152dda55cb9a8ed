/**
 * The part of `machine.test.ts` that runs in a throw-away network namespace, which stands for a developer's machine.
 * It prints that namespace's state before and after test hosts have run in it, as JSON.
 */
import { readlinkSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { beCalm, taskTable } from './cluster.ts';
import { type Host, Hosts, must, tscluster, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

const [previous = '', starts = ''] = process.argv.slice(2);
const sh = (script: string) => must('sh', ['-ec', script]);
const netnsOf = (pid: unknown) => readlinkSync(`/proc/${pid}/ns/net`);

async function readState(): Promise<readonly string[]> {
  const text = await sh(`ip -br link; ip route show table all; ip rule; ip -6 rule; nft list ruleset
    sysctl -a -r '^net[.]ipv[46][.]' 2>/dev/null`);
  return text.split('\n');
}

/** Brings on full syncs of the network while containers are being created. Gives the tasks' errors. */
async function provoke(host: Host, program: string): Promise<readonly string[]> {
  await host.startEngine(process.execPath, [program, 'daemon', ...host.daemonFlags]);
  await host.ok(['init', '--data-path', 'plain']);
  await host.ok(beCalm);
  await host.ok('service create -d --name brief --replicas 8 --restart-delay 0s busybox true'.split(' '));
  const ended = new Map<string, string>();
  await until(`${starts} tasks end on ${host.name}`, async () => {
    await host.run('sysctl', ['-w', 'net.ipv4.ip_forward=0']);
    await sleep(500);
    for (const { id, state, error } of await taskTable(host, 'brief'))
      if (/^(Complete|Failed|Rejected)/.test(state)) ended.set(id, error);
    return ended.size >= Number(starts) || undefined;
  });
  await host.stop();
  return [...ended.values()].filter(Boolean);
}

if (netnsOf('self') === netnsOf(process.ppid)) throw new Error('run this under unshare --net');
await sh(`ip link add uplink type veth peer name router
  for link in uplink router; do ip link set $link addrgenmode none; done
  for link in lo uplink router; do ip link set $link up; done
  ip address add 192.0.2.2/24 dev uplink; ip route add default via 192.0.2.1
  ip rule add from 192.0.2.2 table 7; nft add table inet own
  sysctl -w net.ipv4.ip_forward=0 net.ipv4.conf.all.accept_redirects=0
  until [ "$(ip -br link | grep -c ' UP ')" = 2 ]; do sleep 0.1; done`);
const before = await readState();
const options = { prefix: 'mach', network: '10.204.91', count: 2 };
const hosts = await Hosts.up(options);
const isContainerdApart = hosts.containerdPids.every((pid) => netnsOf(pid) !== netnsOf('self'));
let errors: readonly string[] = [];
try {
  await serveLocalImages(hosts);
  await hosts.openInternet(); // as the demo does; this namespace has no way out
  [errors] = await Promise.all([provoke(hosts.host(1), tscluster), provoke(hosts.host(2), previous)]);
} finally {
  await new Hosts(options).down(); // as `npm run demo:down` does
}
process.stdout.write(JSON.stringify({ before, after: await readState(), isContainerdApart, errors }), () =>
  process.exit(0),
);
