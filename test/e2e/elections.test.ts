/** Commands of both clients that start as the leader is lost, with real daemons and containers. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { beCalm, containers, formCluster, leaderOf, nodeTable } from './cluster.ts';
import { execute, type Host, Hosts, type Result, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
/** The worker that has all containers. */
let worker: Host;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsel', network: '10.96.151', count: 5 });
  await serveLocalImages(hosts);
  await Promise.all([formCluster(hosts, 3, 4), hosts.host(5).start()]);
  const first = hosts.host(1);
  worker = hosts.host(4);
  await first.ok(beCalm);
  const create = ['service', 'create', '--constraint', `node.hostname==${worker.name}`, '--update-monitor', '100ms'];
  const program = ['--stop-grace-period', '0s', 'busybox', 'sh', '-c', 'echo started; sleep 1000'];
  await Promise.all([
    first.ok([...create, '--name', 'db', '--mount', 'source=data,target=/data', ...program]),
    first.ok([...create, '--name', 'web', ...program]),
  ]);
});
afterAll(() => hosts?.down());

test.skipIf(findProgram('docker') === undefined).for([
  { how: 'cut', replicas: 2, joins: true },
  { how: 'kill', replicas: 3, joins: false },
])('commands that start just after a $how of the leader work, each once', async ({ how, replicas, joins }) => {
  const leader = await leaderOf(hosts, hosts.host(2));
  const follower = hosts.hosts.find((host) => host !== leader);
  const docker = (...args: string[]) => execute('docker', ['--host', `unix://${follower.socket}`, ...args]);
  const token = (await follower.ok(['join-token', 'worker', '-q'])).trim();
  const file = join(follower.dir, 'stack.yaml');
  const deploy = { placement: { constraints: [`node.hostname==${worker.name}`] } };
  writeFileSync(
    file,
    JSON.stringify({ version: '3', services: { a: { image: 'busybox', command: 'sleep 1000', deploy } } }),
  );
  await follower.ok(['exec', 'db.1', 'sh', '-c', ': >/data/marks']);
  const before = (await containers(hosts, worker)).size;

  await (how === 'cut' ? leader.cut() : leader.stop('SIGKILL'));
  const commands: Record<string, Promise<Result>> = {
    scale: follower.cli(['service', 'scale', `web=${replicas}`]),
    exec: follower.cli(['exec', 'db.1', 'sh', '-c', 'echo ours >>/data/marks']),
    logs: follower.cli(['service', 'logs', '--raw', 'db']),
    volumes: follower.cli(['volume', 'ls']),
    dockerExec: docker('exec', 'db.1', 'sh', '-c', 'echo docker >>/data/marks'),
    dockerUpdate: docker('service', 'update', '--detach', '--label-add', `lost=${how}`, 'db'),
    dockerDeploy: docker('stack', 'deploy', '-c', file, how),
    ...(joins && { join: hosts.host(5).cli(['join', '--token', token, `${follower.address}:2377`]) }),
  };
  const results: Record<string, Result> = {};
  for (const [name, command] of Object.entries(commands)) results[name] = await command;
  expect(Object.entries(results).filter(([, { code }]) => code !== 0)).toEqual([]);

  expect(results.logs.stdout).toBe('started\n');
  expect(results.volumes.stdout).toMatch(/\bdata\b/);
  expect(results.volumes.stderr).not.toMatch(new RegExp(`\\b(${worker.name}|${follower.name})\\b`));
  expect(await follower.ok(['exec', 'db.1', 'sort', '/data/marks'])).toBe('docker\nours\n');
  expect(await follower.ok(['service', 'inspect', '-f', '{{.Spec.Labels.lost}}', 'db'])).toBe(`${how}\n`);
  await until(
    'both new containers run',
    async () => (await containers(hosts, worker)).size === before + 2 || undefined,
  );

  await (how === 'cut' ? leader.heal() : leader.start());
  await until('all nodes are back', async () => {
    const nodes = await nodeTable(follower);
    const isWell = ({ status, manager }) => status === 'Ready' && manager !== 'Unreachable';
    return (nodes.length === 5 && nodes.every(isWell)) || undefined;
  });
  await until(
    'the earlier leader follows',
    async () => (await leaderOf(hosts, leader).catch(() => leader)) !== leader || undefined,
  );
});
