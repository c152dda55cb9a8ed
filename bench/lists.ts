/**
 * How the cost of lists grows with a cluster's objects, and what the command itself costs from each
 * package. All figures are milliseconds of CPU: the median and range of three rounds.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname } from 'node:path';
import { parseAddress } from '../src/client/address.ts';
import { Client } from '../src/client/index.ts';
import { installedPath } from '../src/lib/installation.ts';
import { ownLabels } from '../src/model/services/labels.ts';
import type { ServiceSpec } from '../src/model/spec.ts';
import { until } from '../test/e2e/hosts.ts';
import { totalMs } from './processes.ts';
import { packagedCommand } from './swarm/packaged.ts';
import { figure } from './swarm/report.ts';

const repeats = 20;
const home = mkdtempSync(`${tmpdir()}/lists-`);
const env = { ...process.env, HOME: home, XDG_RUNTIME_DIR: home, TMPDIR: home };
const deb = (await packagedCommand()).at(-1) ?? '';
execFileSync(process.execPath, [...process.execArgv, installedPath('scripts/package/npm.ts')]);
const dev = spawn(deb, ['dev', '--nodes', '3'], { env, stdio: ['ignore', 'pipe', 'inherit'] });
let output = '';
dev.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
const address = await until('the cluster', async () => /unix:\/\/\S+\.sock/.exec(output)?.[0]);
const client = new Client(parseAddress(address));
try {
  await measureCommands();
  await measureLists(0, 50);
  await measureLists(50, 500);
} finally {
  client.close();
  dev.kill();
  await once(dev, 'exit');
  rmSync(home, { recursive: true });
}

/** Both run on the Node.js of the .deb. */
async function measureCommands(): Promise<void> {
  const npm = [`${dirname(deb)}/../lib/tscluster/node`, installedPath('dist/npm/program/dist/cli/main.js')];
  for (const [name, command] of Object.entries({ '.deb': [deb], npm })) {
    const list = async () => execFileSync('env', [...command, '-H', address, 'service', 'ls'], { env });
    await list();
    await report(`service ls from ${name}`, () => totalMs(process.pid) - totalMs(dev.pid), list);
  }
}

async function measureLists(before: number, services: number): Promise<void> {
  for (let at = before; at < services; at++) await client.services.create(spec(`s${at}`));
  for (let at = 4 * before; at < 4 * services; at++) await client.configs.create(config(`c${at}`));
  await until('all volumes', async () => (await client.volumes.list()).Volumes?.[4 * services - 1]);
  // Each list follows a write, so that it does not come from a cache.
  const write = async () => client.configs.remove((await client.configs.create(config('brief'))).ID);
  const lists = {
    'a config made and removed': async () => {},
    'service ls': () => client.services.list(undefined, { status: true }),
    'volume ls': () => client.volumes.list(),
    'volume inspect': () => client.volumes.inspect('s0a'),
    'route ls': () => client.routes.list(),
  };
  const usedMs = () => totalMs(dev.pid);
  for (const [name, list] of Object.entries(lists))
    await report(`${services} services, ${name}`, usedMs, () => write().then<unknown>(list));
}

async function report(name: string, usedMs: () => number, work: () => Promise<unknown>): Promise<void> {
  const costs: number[] = [];
  while (costs.length < 3) {
    const before = usedMs();
    for (let at = 0; at < repeats; at++) await work();
    costs.push((usedMs() - before) / repeats);
  }
  const [least, middle, most] = costs.sort((a, b) => a - b).map(figure);
  console.log(`${name}: ${middle} (${least} to ${most})`);
}

function config(Name: string) {
  return { Name, Labels: {}, Data: 'eA==' };
}

function spec(Name: string): ServiceSpec {
  const Mounts = ['a', 'b', 'c', 'd'].map(
    (one) => ({ Type: 'volume', Source: Name + one, Target: `/${one}` }) as const,
  );
  return {
    Name,
    Labels: { [ownLabels.routes.name]: `${Name}.test:80,tls=off` },
    TaskTemplate: { ContainerSpec: { Image: 'nginx', Mounts } },
    Mode: { Replicated: { Replicas: 1 } },
  };
}
