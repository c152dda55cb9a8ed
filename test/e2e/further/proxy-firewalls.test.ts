/** Routes behind Debian 13's ufw and firewalld, from daemons that may gain no privileges. */
import { expect, onTestFinished, test } from 'vitest';
import { lacksDebian13, startDebian13, startFirewalld } from '../../support/debian13.ts';
import { beCalm, formCluster } from '../cluster.ts';
import { Hosts, must, tscluster } from '../hosts.ts';
import { serveLocalImages, serveWhoami } from '../images.ts';
import { askRoute } from '../route-load.ts';

const firewalls = [
  'ufw allow 2377/tcp; ufw allow 4789/udp; ufw --force enable',
  `${startFirewalld}\nfirewall-cmd --add-port=4789/udp`,
];

test.skipIf(lacksDebian13())('the commands that node ls prints are all it takes', async () => {
  const hosts = await Hosts.up({ prefix: 'pxb', network: '10.202.51', count: 2 });
  const systems = await Promise.all(hosts.hosts.map(({ namespace }) => startDebian13(namespace)));
  onTestFinished(async () => {
    for (const system of systems) await system.stop();
    await hosts.down();
  });
  const on = (at: number, line: string) => must('nsenter', systems[at].command(line).slice(1));
  await serveLocalImages(hosts);
  await serveWhoami(hosts);
  for (const [at, host] of hosts.hosts.entries()) {
    await on(at, firewalls[at]);
    const daemon = [process.execPath, tscluster, 'daemon', ...host.daemonFlags];
    await host.startEngine('setpriv', ['--no-new-privs', 'env', `PATH=${systems[at].path}`, ...daemon]);
  }
  await formCluster(hosts, 1);
  const manager = hosts.host(1);
  await manager.ok([...beCalm, '--route-nodes', 'node.platform.os==linux']);
  await manager.ok(['network', 'create', '--internal', 'inner']);
  const flags = '-d --name web --mode global --network inner --route web.test:80,tls=internal whoami';
  await manager.ok(['service', 'create', ...flags.split(' ')]);

  const warnings = async () => (await manager.cli(['node', 'ls'])).stderr.match(/.*cannot reach the routes.*/g) ?? [];
  await expect.poll(warnings).toHaveLength(4);
  for (const line of await warnings()) await on(line.includes('ufw') ? 0 : 1, line.replace(/.*Run: /, ''));
  await expect.poll(warnings).toEqual([]);
  for (const { address } of hosts.hosts) {
    const ask = () => askRoute(address, 'web.test');
    const answer = expect.stringMatching(/^200 /);
    await expect.poll(async () => [...new Set([await ask(), await ask()])]).toEqual([answer, answer]);
  }
});
