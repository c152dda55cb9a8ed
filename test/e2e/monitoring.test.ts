/** Usage of real containers, and the files of `stacks/monitoring` in a real Prometheus. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { createClient } from '../../src/client/index.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { debian13Path, lacksDebian13 } from '../support/debian13.ts';
import { beCalm, formCluster, running } from './cluster.ts';
import { type Host, Hosts, projectDir, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

const stackDir = join(projectDir, 'stacks/monitoring');
const example = (name: string) => readFileSync(join(stackDir, name), 'utf8');
let hosts: Hosts;
let host: Host;
const create = (flags: string, ...command: string[]) =>
  host.ok(['service', 'create', '-d', ...flags.split(' '), ...command]);

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tmo', network: '10.99.71', count: 2 });
  host = hosts.host(1);
  await serveLocalImages(hosts);
  await Promise.all(hosts.hosts.map((one) => one.start(['--metrics-addr', one.address])));
  await formCluster(hosts, 1);
  await host.ok(beCalm);
  await host.ok(['network', 'create', 'monitoring_default']);
  const scraped = '--network monitoring_default --label prometheus.port=9100';
  await create(
    `--name busy --mode global --limit-cpu 0.05 --limit-memory 64m ${scraped} busybox sh -c`,
    'while :; do :; done',
  );
  await create('--name yearly --schedule @yearly busybox true');
  await create('--name unfit --constraint node.labels.no==such busybox');
  await until('both run', async () => (await running(host, 'busy')).length === 2 || undefined);
});
afterAll(() => hosts?.down());

test('a manager reports what the containers and hosts of all nodes use', async () => {
  const client = createClient({ socketPath: host.socket });
  const { tasks, nodes, history } = await until('two busy tasks', async () => {
    const usage = await client.usage({ service: 'busy', history: true });
    return Object.values(usage.tasks).filter(({ cpus }) => cpus > 0.01 && cpus < 0.1).length === 2 ? usage : undefined;
  });
  client.close();
  const memory = Object.values(tasks).reduce((sum, { memoryBytes }) => sum + memoryBytes, 0);
  expect(memory).toBeGreaterThan(10_000);
  expect(history.at(-1)?.memoryBytes).toBe(memory);
  expect(Object.values(nodes).map(({ memoryBytes }) => memoryBytes > memory)).toEqual([true, true]);
});

test('a container reaches the metrics of its own host and of another', async () => {
  for (const { address } of hosts.hosts) {
    const text = await host.ok(['exec', 'busy', 'busybox', 'wget', '-qO-', `http://${address}:9323/metrics`]);
    expect(text).toMatch(/^container_spec_memory_limit_bytes\{name="busy.*\} 67108864$/m);
    expect(text.includes('swarm_manager_leader 1')).toBe(address === host.address);
  }
});

describe.skipIf(findProgram('prometheus') === undefined)('Prometheus', () => {
  const address = '127.0.0.1:19091';
  let server: ChildProcess;

  async function query(expr: string): Promise<readonly { metric: Record<string, string> }[]> {
    const answer = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(expr)}`);
    return ((await answer.json()) as { data: { result: [] } }).data.result;
  }
  const found = (expr: string) => until(expr, async () => (await query(expr).catch(() => []))[0]?.metric);

  beforeAll(async () => {
    const config = example('prometheus.yml').replaceAll('/run/tscluster/tscluster.sock', host.socket);
    await writeFile(join(host.dir, 'prometheus.yml'), config.replaceAll('15s', '2s'));
    await writeFile(join(host.dir, 'alerts.yml'), example('alerts.yml'));
    const flags = ['--config.file=prometheus.yml', '--storage.tsdb.path=tsdb', `--web.listen-address=${address}`];
    server = spawn('prometheus', flags, { cwd: host.dir, stdio: 'ignore' });
    await found('sum(up{job="tscluster"}) == 2');
    await create(
      '--name greedy --limit-memory 16m --restart-delay 2s busybox sh -c',
      'sleep 1; x=x; while :; do x=$x$x; done',
    );
  });
  afterAll(async () => {
    if (server.kill()) await once(server, 'exit');
  });

  test('sees tasks that run out of memory, are throttled, or ask to be scraped', async () => {
    expect(await found('increase(tscluster_task_failures_total{reason="oom"}[5m]) > 0')).toMatchObject({
      service: 'greedy',
    });
    expect((await found('container_cpu_cfs_throttled_seconds_total > 0'))['name']).toMatch(/^busy\./);
    expect((await found('up{job="busy"}'))['instance']).toMatch(/^10\..*:9100$/);
    await found('rate(tscluster_raft_commit_seconds_count[1m]) > 0');
  });

  test('has data for every panel of the dashboards, and for what every alert compares', async () => {
    const panels = [...(example('cluster.json') + example('services.json')).matchAll(/"expr": (".*?[^\\]")/g)].map(
      ([, text = '']) => String(JSON.parse(text)).replaceAll('$__rate_interval', '1m').replaceAll('$service', 'busy'),
    );
    const alerts = [...example('alerts.yml').matchAll(/expr: (.*) [<>] \d+$/gm)].map(([, expr = '']) => expr);
    expect([panels.length, alerts.length]).toEqual([26, 2]);
    for (const expr of [...panels, ...alerts]) await found(expr);
  });
});

test.skipIf(lacksDebian13())('a real ntfy shows the message, and nothing shows its URL', async () => {
  const address = `${hosts.outside}:8090`;
  const env = { PATH: debian13Path() };
  const ntfy = spawn('ntfy', ['serve', '--listen-http', address], { env, stdio: 'ignore' });
  onTestFinished(() => void ntfy.kill());
  const topic = `http://${address}/hidden-topic`;
  const received = async () => (await fetch(`${topic}/raw?poll=1`)).text();
  await until('ntfy', received);
  const refusal = (text: string) => ({ code: 1, stderr: expect.stringContaining(text) });
  expect(await host.cli(['notify', 'test'])).toMatchObject(refusal('no receiver is set'));

  await host.ok(['secret', 'create', 'chat', '-'], `${topic}/no/such/page`);
  await host.ok(['secret', 'create', 'monitor', '-'], `http://${hosts.outside}:8091/hidden-topic`);
  await host.ok(['update', '--notify', 'chat', '--notify-ping', 'monitor']);
  expect(await host.cli(['notify', 'test'])).toMatchObject(
    refusal('status 404; the ping was not delivered: the connection failed (ECONNREFUSED)'),
  );
  const info = JSON.stringify(await host.cli(['info']));
  expect(info).toContain('messages about problems are not delivered');

  await host.ok(['secret', 'update', 'chat', '-'], `${topic}?tpl=1&m={{.text}}\n`);
  await host.ok(['secret', 'update', 'monitor', '-'], `http://${address}/v1/health`);
  expect(await host.ok(['notify', 'test'])).toBe('The test message was delivered.\nThe ping was delivered.\n');
  expect(await received()).toMatch(new RegExp(`^tscluster on ${host.name}: this is a test$`, 'm'));
  const events = await host.ok(['events', '--since', '1h', '--until', '0s']);
  expect(info + events + readFileSync(join(host.dir, 'daemon.log'))).not.toContain('hidden-topic');
});
