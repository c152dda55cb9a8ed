/**
 * Programs that people already use with Docker Swarm, unmodified, on `tscluster dev`: each deploys,
 * deploys the same again, which changes nothing, and removes what it made.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { findProgram } from '../src/worker/programs.ts';
import { running } from './e2e/cluster.ts';
import { type DevHost, DevHosts } from './e2e/dev.ts';
import { execute, projectDir, until } from './e2e/hosts.ts';

const fixture = (name: string) => join(import.meta.dirname, 'fixtures/clients', name);

/** The system's own: packages bring their modules for it. */
const python = '/usr/bin/python3';

interface Client {
  readonly name: string;
  readonly service: string;
  readonly deploy: readonly string[];
  readonly remove: readonly string[];
  /** What it prints when there was nothing to change. */
  readonly unchanged?: RegExp;
  readonly probe: readonly string[];
}

const playbook = ['ansible-playbook', '-i', 'localhost,', '-c', 'local', '-e', `ansible_python_interpreter=${python}`];
const clients: readonly Client[] = [
  {
    name: 'docker stack deploy',
    service: 'docker_web',
    deploy: ['docker', 'stack', 'deploy', '-c', fixture('stack.yml'), 'docker'],
    remove: ['docker', 'stack', 'rm', 'docker'],
    probe: ['docker', '--version'],
  },
  {
    name: 'python3-docker',
    service: 'python_web',
    deploy: [python, fixture('deploy.py')],
    remove: [python, fixture('deploy.py'), 'remove'],
    probe: [python, '-c', 'import docker'],
  },
  {
    name: "Ansible's docker modules",
    service: 'ansible_web',
    deploy: [...playbook, fixture('playbook.yml')],
    remove: [...playbook, '-e', 'state=absent', fixture('playbook.yml')],
    unchanged: /changed=0 .*failed=0/,
    probe: [python, '-c', 'import ansible, docker'],
  },
];

let dev: DevHosts;
let host: DevHost;

beforeAll(async () => {
  dev = await DevHosts.up(2);
  host = dev.hosts[0] as DevHost;
});
afterAll(() => dev?.down());

async function run([program = '', ...args]: readonly string[]): Promise<string> {
  const home = { HOME: dev.dir, DOCKER_CONFIG: join(dev.dir, 'docker'), DOCKER_HOST: `unix://${host.socket}` };
  const { code, stdout, stderr } = await execute(program, args, { env: { ...process.env, ...home } });
  if (code !== 0) throw new Error(`${program} ${args.join(' ')}: exit code ${code}\n${stdout}\n${stderr}`);
  return stdout;
}

const isThere = async ([program = '', ...args]: readonly string[]) =>
  execute(program, args).then(
    ({ code }) => code === 0,
    () => false,
  );

describe.each(clients)('$name', async ({ service, deploy, remove, unchanged, probe }) => {
  test.skipIf(!(await isThere(probe)))('deploys, changes nothing the second time, and removes', async () => {
    const tasks = async () => (await running(host, service)).map(({ id }) => id).sort();
    const twoTasks = async () => ((await tasks()).length === 2 ? tasks() : undefined);
    await run(deploy);
    const before = await until('two tasks', twoTasks);
    expect(await run(deploy)).toMatch(unchanged ?? /^/);
    expect(await tasks()).toEqual(before);
    expect(await host.ok(['service', 'ps', service, '-q'])).toHaveLength(before.join('\n').length + 1);
    await run(remove);
    for (const noun of ['service', 'config', 'network']) {
      expect(await host.ok([noun, 'ls', '--format', '{{.Name}}'])).not.toContain(service.replace('web', ''));
    }
  });
});

test.skipIf(findProgram('prometheus') === undefined)('Prometheus finds nodes, services and tasks', async () => {
  await host.ok(['network', 'create', 'lan']);
  await host.ok(['service', 'create', '-d', '--name', 'inside', '--network', 'lan', 'nginx']);
  await host.ok(['service', 'create', '-d', '--name', 'published', '-p', '8094:80', 'nginx']);
  const config = join(dev.dir, 'prometheus.yml');
  const text = await readFile(fixture('prometheus.yml'), 'utf8');
  await writeFile(config, text.replaceAll('SOCKET', `unix://${host.socket}`));
  const address = '127.0.0.1:19090';
  const options = [`--config.file=${config}`, `--storage.tsdb.path=${join(dev.dir, 'tsdb')}`];
  const server = spawn('prometheus', [...options, `--web.listen-address=${address}`], { stdio: 'ignore' });
  try {
    const found = await until('a target of each kind', async () => {
      const answer = await fetch(`http://${address}/api/v1/targets`).catch(() => undefined);
      if (answer?.ok !== true) return undefined; // it starts
      const { data } = (await answer.json()) as {
        data: { activeTargets: { scrapePool: string; discoveredLabels: Record<string, string> }[] };
      };
      const labels = (role: string) =>
        data.activeTargets.filter(({ scrapePool }) => scrapePool === role).map((one) => one.discoveredLabels);
      const names = (role: string, key: string) =>
        [...new Set(labels(role).flatMap((one) => one[`__meta_dockerswarm_${key}`] ?? []))].sort();
      const [nodes, services] = [names('nodes', 'node_hostname'), names('services', 'service_name')];
      const tasks = labels('tasks')
        .map((one) => `${one['__meta_dockerswarm_service_name']} ${one['__address__']}`)
        .sort();
      return [nodes, services, tasks].every(({ length }) => length === 2) ? { nodes, services, tasks } : undefined;
    });
    expect(found).toEqual({
      nodes: ['n1', 'n2'],
      services: ['inside', 'published'],
      tasks: [expect.stringMatching(/^inside 10\..*:80$/), 'published 127.0.0.1:8094'],
    });
  } finally {
    server.kill();
    await once(server, 'exit');
  }
});

test('the example stack for monitoring deploys without a warning', async () => {
  await host.ok(['secret', 'create', 'grafana_password', '-'], 'password');
  const file = join(projectDir, 'stacks/monitoring/stack.yml');
  const { code, stderr } = await host.cli(['stack', 'deploy', '--resolve-image=never', '-c', file, 'monitoring']);
  expect([code, stderr]).toEqual([0, expect.not.stringMatching(/warning|ignor/i)]);
});

test('the nodes of tscluster dev report usage', async () => {
  const text = await host.ok(['stats', '--node', '--no-stream', '--format', '{{.Name}} {{.MemUsage}}']);
  expect(text).toMatch(/^n1 [\d.]+[MG]iB\nn2 [\d.]+[MG]iB\n$/);
});
