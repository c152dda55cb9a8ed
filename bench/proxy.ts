/**
 * What the proxy's rules cost: one route over plain HTTP on loopback, to nginx, with the
 * configuration of 0.4.0 and with today's. Needs root and wrk. The argument is the number of rounds.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { emptyNetworkState, type NetworkState } from '../src/model/networks/network.ts';
import type { SiteRoute } from '../src/model/routes/proxy.ts';
import { withNumbers } from '../src/worker/network/host/reserve-port.ts';
import { configText, mapNames, pathsIn } from '../src/worker/network/proxy/config.ts';
import { nothingObserved, planOf } from '../src/worker/network/proxy/plan.ts';
import { must, projectDir, until } from '../test/e2e/hosts.ts';
import { residentMb } from './processes.ts';

type Configure = typeof configText;

const rounds = Number(process.argv[2] ?? 3);
const dir = mkdtempSync(join(tmpdir(), 'tsc-bench-proxy-'));
const free = await withNumbers([0, 0, 0].map((port) => ({ port, protocol: 'tcp', target: 1 })));
const [http = 0, https = 0, taskPort = 0] = free.map(({ port }) => port);
const url = `http://127.0.0.1:${http}`;

function write(name: string, text: string): string {
  writeFileSync(join(dir, name), text);
  return join(dir, name);
}

async function loadEarlier(): Promise<Configure> {
  const source = await must('git', ['-C', projectDir, 'show', '09dd4e66:src/worker/network/proxy/config.ts']);
  const movable = source.replace(/(?<=from ')[^']+/, join(projectDir, 'src/model/routes/route.ts'));
  return (await import(write('earlier.mts', movable))).configText;
}

function startProxy(configure: Configure, keys: Partial<SiteRoute>): ChildProcess {
  const route = { serviceId: 'web', path: '', port: taskPort, strip: false, protocol: 'http', secure: false, ...keys };
  const state = {
    ...emptyNetworkState,
    peers: new Map([['n', { gatewaySubnet: '127.0.0.0/24' }]]),
    tasks: new Map([['t', { taskId: 't', nodeId: 'n', serviceId: 'web', gateway: '127.0.0.1', active: true }]]),
    sites: new Map([['127.0.0.1', { host: '127.0.0.1', routes: [route] }]]),
  };
  const plan = planOf(state as unknown as NetworkState, nothingObserved, new Map());
  const paths = pathsIn(dir);
  mkdirSync(paths.jail, { recursive: true });
  for (const path of [paths.certificates, paths.hostMap]) writeFileSync(path, '');
  for (const name of mapNames)
    writeFileSync(paths.map(name), [...plan.maps[name]].map((row) => `${row.join(' ')}\n`).join(''));
  const servers = new Map<string, string[]>();
  for (const row of plan.servers) {
    const [backend = '', line = ''] = row.join(' ').split('/');
    servers.set(backend, [...(servers.get(backend) ?? []), line]);
  }
  const setup = { dir, addresses: ['127.0.0.1'], ports: { http, https }, threads: 1, files: 4096, silenceMs: 60_000 };
  const env = { ...process.env, MALLOC_TRIM_THRESHOLD_: `${16 * 1024 * 1024}` };
  return spawn('haproxy', ['-q', '-f', write('haproxy.cfg', configure(setup, 'bench', servers))], {
    env,
    stdio: 'inherit',
  });
}

async function measure({ pid }: ChildProcess, load: readonly string[]): Promise<Record<string, number>> {
  const readCpuUs = () => {
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(' ');
    return 10_000 * (Number(fields[13]) + Number(fields[14]));
  };
  const before = readCpuUs();
  const said = await must('wrk', ['-t1', '-c32', '-d3s', '--timeout', '30s', '-H', 'Accept-Encoding: gzip', ...load]);
  const [, count, rate] = /(\d+) requests in.*Requests\/sec: +([\d.]+)/s.exec(said) ?? [];
  if (rate === undefined || /Non-2xx|Socket errors/.test(said)) throw new Error(`wrk: ${said}`);
  return { 'requests/s': Number(rate), 'CPU µs each': (readCpuUs() - before) / Number(count), MB: residentMb(pid) };
}

const variants: Record<string, readonly [Configure, Partial<SiteRoute>]> = {
  '0.4.0': [await loadEarlier(), {}],
  today: [configText, {}],
  'without http-no-delay': [(...args) => configText(...args).replaceAll('option http-no-delay', ''), {}],
  'with all three keys': [configText, { compress: true, sticky: true, headers: { 'X-Frame-Options': 'DENY' } }],
};
const loads = {
  GET: [url],
  POST: ['--script', write('post.lua', "wrk.method = 'POST'\nwrk.body = 'x'\n"), url],
  '500 kB': [`${url}/large`],
};
const large = write('large', Array.from({ length: 85_000 }, (_, at) => at).join());
const nginxConf = `daemon off; master_process off; pid ${dir}/pid; events {} http { access_log off; server {
  listen 127.0.0.1:${taskPort}; location / { return 200 ok; } location /large { alias ${large}; } } }`;
const task = spawn('nginx', ['-e', 'stderr', '-c', write('nginx.conf', nginxConf)], { stdio: 'inherit' });
const results = new Map<string, Record<string, number>[]>();
try {
  for (let round = 0; round < rounds; round++) {
    for (const [variant, [configure, keys]] of Object.entries(variants)) {
      const proxy = startProxy(configure, keys);
      const ended = once(proxy, 'exit');
      try {
        await until('the route answers', async () => (await fetch(url)).ok || undefined);
        for (const [name, load] of Object.entries(loads))
          results.set(`${name}, ${variant}`, [
            ...(results.get(`${name}, ${variant}`) ?? []),
            await measure(proxy, load),
          ]);
      } finally {
        proxy.kill();
        await ended;
      }
    }
  }
} finally {
  task.kill();
  rmSync(dir, { recursive: true });
}
for (const [name, all] of [...results].toSorted(([a], [b]) => a.localeCompare(b))) {
  const findMedian = (unit: string) => all.map((one) => one[unit] ?? 0).toSorted((a, b) => a - b)[rounds >> 1] ?? 0;
  const cells = Object.keys(all[0] ?? {}).map((unit) => `${findMedian(unit).toFixed(1).padStart(10)} ${unit}`);
  process.stdout.write(`${name.padEnd(32)}${cells.join('')}\n`);
}
