/**
 * HTTPS through a route, beside HAProxy with a minimal file and beside Traefik. All three run on
 * one host, with P-256, in front of the same tasks. Swarm has no routes.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { realClock } from '../../src/lib/real.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { proxyFolderName } from '../../src/worker/network/proxy/index.ts';
import { ProxySocket } from '../../src/worker/network/proxy/socket.ts';
import { sharedMemory } from '../../src/worker/system/memory-folder.ts';
import { type Host, until } from '../../test/e2e/hosts.ts';
import { serveWhoami } from '../../test/e2e/images.ts';
import { askRoute, underLoad } from '../../test/e2e/route-load.ts';
import { traefikProgram } from '../../test/support/traefik.ts';
import { residentMb } from '../processes.ts';
import type { Ground } from './subject.ts';

type Figures = Record<string, number>;

/** wrk takes the name for the handshake from its URL. */
const site = 'localhost';
const peerPort = 8443;
const loadSeconds = 5;

async function withRoute({ orchestrator, leader, hosts }: Ground, work: () => Promise<Figures>): Promise<Figures> {
  if (orchestrator === 'swarm') return {};
  await serveWhoami(hosts);
  const health = ['--health-cmd', 'wget -qO- 127.0.0.1', '--health-start-period', '1m'];
  const update =
    '--health-start-interval 200ms --update-order start-first --update-parallelism 0 --update-monitor 100ms';
  const flags = `--name routed --replicas 2 ${update} --route ${site}:80,tls=internal whoami`;
  await leader.ok(['service', 'create', ...health, ...flags.split(' ')]);
  for (const { address } of hosts.hosts)
    await until('the route answers', async () => (await askRoute(address, site)).startsWith('200') || undefined);
  const figures = await work();
  await leader.ok(['service', 'rm', 'routed']);
  return figures;
}

/** Each update replaces all tasks at once. */
export function routeUpdates(ground: Ground, count: number): Promise<Figures> {
  return withRoute(ground, async () => {
    const addresses = ground.hosts.hosts.map(({ address }) => address);
    const { sent, lost } = await underLoad(addresses, site, async () => {
      for (let at = 0; at < count; at++) await ground.leader.ok(['service', 'update', '--force', 'routed']);
    });
    for (const reason of new Set(lost)) process.stderr.write(`bench: lost at ${reason}\n`);
    return { 'route lost': lost.length, 'route sent': sent };
  });
}

export function routeRate(ground: Ground): Promise<Figures> {
  const { leader: host } = ground;
  return withRoute(ground, async () => {
    const dir = join((await sharedMemory()) ?? '', proxyFolderName(join(host.dir, 'data/network')));
    const socket = new ProxySocket(dir, realClock);
    const ours = await measure(host, 443, (await socket.info())?.pid);
    const servers = [...(await socket.servers()).keys()].filter((name) => name.endsWith(':http'));
    const tasks = servers.map((name) => `${name.split(':')[1]}:80`);
    const { certPem, keyPem } = createAuthority(Date.now());
    const pem = write(host, 'peer.pem', `${certPem}\n${keyPem}`);
    const alone = await measurePeer(host, ['haproxy', '-f', write(host, 'peer.cfg', haproxyFile(pem, tasks))]);
    const figures = {
      'route rate': ours.rate,
      'route pages': ours.pages,
      'route posts': ours.posts,
      'route memory': ours.mb,
      'haproxy rate': alone.rate,
      'haproxy pages': alone.pages,
      'haproxy posts': alone.posts,
      'haproxy memory': alone.mb,
    };
    const program = traefikProgram();
    if (program === undefined) return figures;
    const { rate, pages, posts, mb } = await measurePeer(host, [
      ...[program, '--global.checkNewVersion=false', '--global.sendAnonymousUsage=false'],
      `--entryPoints.web.address=:${peerPort}`,
      `--providers.file.filename=${write(host, 'peer.yml', traefikFile(pem, tasks))}`,
    ]);
    const shares = {
      'route rate share': (100 * ours.rate) / rate,
      'route pages share': (100 * ours.pages) / pages,
      'route posts share': (100 * ours.posts) / posts,
      'route memory share': (100 * ours.mb) / mb,
    };
    return {
      ...figures,
      'traefik rate': rate,
      'traefik pages': pages,
      'traefik posts': posts,
      'traefik memory': mb,
      ...shares,
    };
  });
}

function write({ dir }: Host, name: string, text: string): string {
  writeFileSync(join(dir, name), text);
  return join(dir, name);
}

function haproxyFile(pem: string, tasks: readonly string[]): string {
  const servers = tasks.map((address, at) => `server t${at} ${address}\n`).join('');
  return `global\nfd-hard-limit 40000\nlisten web\nmode http\nbind :${peerPort} ssl crt ${pem}\n${servers}`;
}

function traefikFile(pem: string, tasks: readonly string[]): string {
  return JSON.stringify({
    http: {
      routers: { web: { rule: `Host(\`${site}\`)`, service: 'web', tls: {} } },
      services: { web: { loadBalancer: { servers: tasks.map((address) => ({ url: `http://${address}` })) } } },
    },
    tls: { stores: { default: { defaultCertificate: { certFile: pem, keyFile: pem } } } },
  });
}

async function measurePeer(host: Host, command: readonly string[]) {
  const peer = spawn('nsenter', [`--net=/run/netns/${host.namespace}`, ...command], { stdio: 'ignore' });
  const ended = once(peer, 'exit');
  try {
    return await measure(host, peerPort, peer.pid);
  } finally {
    peer.kill('SIGKILL');
    await ended;
  }
}

async function measure(host: Host, port: number, pid: number | undefined) {
  const url = `https://${site}:${port}/`;
  await until(url, async () => (await host.run('curl', ['-fsk', '--noproxy', '*', url])).code === 0 || undefined);
  const rate = await requestRate(host, url, []);
  const pages = await requestRate(host, url, ['--header', 'Accept: text/html']);
  const script = write(host, 'post.lua', `wrk.method = 'POST'\nwrk.body = string.rep('x', 100)\n`);
  return { rate, pages, posts: await requestRate(host, url, ['--script', script]), mb: residentMb(pid) };
}

async function requestRate(host: Host, url: string, flags: readonly string[]): Promise<number> {
  const args = ['-t1', '-c64', `-d${loadSeconds}s`, '--timeout', '30s', ...flags, url];
  const { stdout, stderr } = await host.run('wrk', args);
  const rate = /^Requests\/sec: +([\d.]+)/m.exec(stdout)?.[1];
  if (!(Number(rate) > 0) || /Non-2xx|Socket errors/.test(stdout)) throw new Error(`wrk ${url}: ${stdout}${stderr}`);
  return Number(rate);
}
