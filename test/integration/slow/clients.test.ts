/**
 * Programs that people already use with Docker Swarm, unmodified, on `tscluster dev`: each deploys,
 * deploys the same again, which changes nothing, and removes what it made.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { findProgram } from '../../../src/worker/system/programs.ts';
import { running } from '../../e2e/cluster.ts';
import { type DevHost, DevHosts } from '../../e2e/dev.ts';
import { execute, projectDir, until } from '../../e2e/hosts.ts';
import { dockerClients } from '../../support/docker-client.ts';

const fixture = (name: string) => join(import.meta.dirname, '../../fixtures/clients', name);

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

const dockers = dockerClients();
const playbook = ['ansible-playbook', '-i', 'localhost,', '-c', 'local', '-e', `ansible_python_interpreter=${python}`];
const clients: readonly Client[] = [
  ...dockers.map(({ name, path = '' }, at) => ({
    name: `stack deploy of ${name}`,
    service: `docker${at}_web`,
    deploy: [path, 'stack', 'deploy', '-c', fixture('stack.yml'), `docker${at}`],
    remove: [path, 'stack', 'rm', `docker${at}`],
    probe: [path, '--version'],
  })),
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

/** Commands of Docker's client in their order, each with what it prints. */
const session: readonly (readonly [string, RegExp])[] = [
  ['info', /Is Manager: true/],
  ['node update --label-add zone=b n2', /n2/],
  ['node ls -f node.label=zone=b --format {{.Hostname}}', /^n2\n$/],
  ['swarm update --task-history-limit 3', /updated/],
  ['network create -d overlay --subnet 10.9.0.0/24 --ip-range 10.9.0.128/25 --ipv6 --subnet fd00:9::/64 back', /^\w+/],
  ['network inspect back ingress -f {{.Ingress}}{{.IPAM.Config|len}}', /^false2\ntrue1\n$/],
  [`secret create key ${fixture('stack.yml')}`, /^\w+/],
  ['volume create files', /files/],
  [
    'service create -q --name app --network back -p 8095:80 --secret key --mount src=files,dst=/f --dns 192.0.2.1 ' +
      '--health-cmd true --health-interval 1s --update-monitor 100ms --rollback-monitor 100ms httpd:2',
    /^\w+/,
  ],
  ['service update -q --env-add A=1 app', /app/],
  ['service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Env}} app', /^\[A=1\]/],
  ['service update -q --rollback app', /app/],
  ['service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Env}} app', /^\[\]/],
  ['service ls -f name=app --format {{.Replicas}}{{.Ports}}', /^1\/1\*:8095->80/],
  ['service ps app -f desired-state=running --format {{.Name}}', /^app\.1\n$/],
  ['ps -f health=healthy -f publish=8095 -f volume=files -f name=^a.*1 --format {{.Image}}', /^httpd:2\n$/],
  ['inspect app.1 -f {{.NetworkSettings.Networks.back.IPAddress}}', /^10\.9\.0\./],
  ['network inspect -v back -f {{.Services.app.VIP}}', /^10\.9\.0\./],
  ['exec app.1 echo hello', /^hello\n$/],
  ['images http* --format {{.Tag}}', /^2\n$/],
  ['image inspect httpd:2 -f {{.RepoTags}}', /^\[httpd:2\]/],
  ['system df', /Containers +[1-9]/],
  ['service scale -d app=0', /scaled to 0/],
  ['service rm app', /app/],
  ['secret rm key', /key/],
  ['network prune -f', /^Deleted Networks:\nback\n\n$/],
];

describe.each(dockers)('$name', ({ path }) => {
  test.skipIf(path === undefined)('prints the refusal of a request above the limit', async () => {
    const file = join(dev.dir, 'large.env');
    await writeFile(file, Array.from({ length: 300 }, (_, at) => `V${at}=${'x'.repeat(50_000)}\n`).join(''));
    const create = [path ?? '', 'service', 'create', '-d', '--no-resolve-image', '--env-file', file, 'app'];
    await expect(run(create)).rejects.toThrow('Request body is too large: the limit is 2 MiB');
  });

  test.skipIf(path === undefined)('creates, updates, rolls back, lists, inspects and removes', async () => {
    for (const [command, printed] of session)
      expect(await run([path ?? '', ...command.split(' ')]), command).toMatch(printed);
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
  const { code, stderr } = await host.cli(['stack', 'deploy', '-d', '--resolve-image=never', '-c', file, 'monitoring']);
  expect([code, stderr]).toEqual([0, expect.not.stringMatching(/warning|ignor/i)]);
});

test('the nodes of tscluster dev report usage', async () => {
  const text = await host.ok(['stats', '--node', '--no-stream', '--format', '{{.Name}} {{.MemUsage}}']);
  expect(text).toMatch(/^n1 [\d.]+[MG]iB\nn2 [\d.]+[MG]iB\n$/);
});
