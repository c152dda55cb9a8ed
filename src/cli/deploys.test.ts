/** What the person who deploys is told, by this client and the real API on a store in memory. */
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { describe, expect, onTestFinished, test } from 'vitest';
import { TestApi, web } from '../api/testing/fake-node.ts';
import { ClusterError } from '../lib/errors.ts';
import { readUserStream } from '../lib/user-file.ts';
import { sameTaskSpec } from '../model/equal.ts';
import { defaultClusterNetwork } from '../model/networks/network.ts';
import { TaskState } from '../model/task-state.ts';
import { runCommand } from './testing/fake-daemon.ts';

async function cluster() {
  const api = await TestApi.make();
  const cwd = mkdtempSync(join(tmpdir(), 'tsc-cli-'));
  await api.app.listen({ path: join(cwd, 'api.sock') });
  onTestFinished(async () => {
    await api.app.close();
    rmSync(cwd, { recursive: true });
  });
  const env = { TSCLUSTER_HOST: `unix://${cwd}/api.sock`, DOCKER_CONFIG: cwd };
  const run = (...line: string[]) => runCommand(line, { env, cwd });
  const write = (name: string, content: string | Buffer) => writeFileSync(join(cwd, name), content);
  const deploy = (text: string) => {
    write('s.yml', text);
    return run('stack', 'deploy', '-d', '-c', 's.yml', 'app');
  };
  const stored = (name: string) => api.node.store.view.serviceByName(name) ?? expect.fail(`no ${name}`);
  return { api, cwd, run, write, deploy, stored };
}

describe('a failed lookup', () => {
  const image = 'registry.test/api:1';
  const file = `services: { api: { image: "${image}" } }`;

  async function pinned() {
    const world = await cluster();
    await world.deploy(file);
    world.api.node.resolveImage = () => Promise.reject(new ClusterError('permission_denied', 'denied'));
    return { ...world, before: world.stored('app_api') };
  }

  test('keeps the digest, and says so', async () => {
    const { deploy, run, stored, before } = await pinned();
    for (const { stderr } of [await deploy(file), await run('service', 'update', '-d', '--image', image, 'app_api')]) {
      expect(stderr).toContain(`denied\nSo service app_api keeps its image ${image}@sha256:aaa`);
      expect(sameTaskSpec(stored('app_api').spec.TaskTemplate, before.spec.TaskTemplate)).toBe(true);
    }
  });

  test('of another tag does not claim that tasks will fail: the service may have a login', async () => {
    const { deploy, stored } = await pinned();
    expect((await deploy(file.replace(':1', ':2'))).stderr).toMatch(/stored login.*--with-registry-auth/);
    expect(stored('app_api').spec.TaskTemplate.ContainerSpec.Image).toBe('registry.test/api:2');
  });

  test("keeps the digest for Docker's client, which sends the bare tag; without a lookup that unpins", async () => {
    const { api, stored, before } = await pinned();
    const { Placement: _, ...task } = before.spec.TaskTemplate;
    const spec = { ...before.spec, TaskTemplate: { ...task, ContainerSpec: { ...task.ContainerSpec, Image: image } } };
    const update = () => api.post(`/services/app_api/update?version=${stored('app_api').meta.version}`, spec);
    const clients = [1, 2];
    for (const _client of clients) expect((await api.get(`/distribution/${image}/json`)).status).toBe(403);
    for (const _client of clients) {
      expect((await update()).body).toEqual({ Warnings: [expect.stringContaining('keeps its image')] });
      expect(stored('app_api').spec.TaskTemplate).toEqual(before.spec.TaskTemplate);
    }
    await update();
    expect(stored('app_api').spec.TaskTemplate.ContainerSpec.Image).toBe(image);
  });
});

describe('what the allocator will lack is said at once', () => {
  const on = (network: string, name: string, more = '') =>
    `  ${name}: { image: registry.test/x, networks: [${network}], ${more} }\n`;

  test('addresses of a subnet', async () => {
    const { deploy, run } = await cluster();
    const small = 'networks: { n: { ipam: { config: [{ subnet: 10.1.0.0/29 }] } } }';
    const { stderr } = await deploy(`services:\n${on('n', 'a', 'scale: 2')}${on('n', 'b')}${on('n', 'c')}${small}`);
    expect(stderr).toMatch(
      /^WILL FAIL \(1 of 1\): service app_c cannot start in full: network app_n has 5 addresses, .* need 7: .*\n$/,
    );
    expect((await run('service', 'scale', '-d', 'app_a=9')).stderr).toContain('need 14');
    const changed = await run('service', 'update', '-d', '--env-add', 'A=1', 'app_a');
    expect(changed).toMatchObject({ code: 0, stderr: '' });
  });

  test.each([
    ['', 253],
    ['enable_ipv6: true, ipam: { config: [{ subnet: "fd00::/64" }] }', 253],
    ['ipam: { config: [{ subnet: 10.1.0.0/24, aux_addresses: { a: 10.1.0.9 } }] }', 252],
  ])('addresses of a network that is new: { %s }', async (keys, count) => {
    const { deploy } = await cluster();
    const { stderr } = await deploy(`services:\n${on('n', 'a', `scale: ${count}`)}networks: { n: { ${keys} } }`);
    expect(stderr).toContain(`app_n has ${count} addresses, and its tasks and virtual IPs need ${count + 1}`);
  });

  test('addresses of the nodes, which tasks on the network of the host do not need', async () => {
    const { deploy, run } = await cluster();
    const onHost = '  h: { image: registry.test/x, network_mode: host, scale: 9 }\n';
    const services = `${onHost}${on('m', 'a', 'scale: 200')}${on('n', 'b', 'scale: 54')}`;
    expect((await deploy(`services:\n${services}networks: { m: , n: }`)).stderr).toMatch(
      /^WILL FAIL .* app_b .* addresses for 253 containers, and the cluster would have 254 on 1 node: .*$/m,
    );
    expect((await run('service', 'scale', '-d', 'app_b=53')).stderr).toBe('');
  });

  test('addresses that a rollback needs', async () => {
    const { deploy, run } = await cluster();
    for (const scale of [253, 1]) await deploy(`services:\n${on('n', 'a', `scale: ${scale}`)}networks: { n: }`);
    const { stderr } = await run('stack', 'rollback', '-d', '--to', '1', 'app');
    expect(stderr.match(/app_a cannot start in full: network app_n has 253 addresses/g)).toHaveLength(1);
  });

  test('a subnet of the pools', async () => {
    const { api, deploy } = await cluster();
    await api.node.store.transact((tx) => {
      const { meta: _, ...draft } = tx.cluster() ?? expect.fail();
      tx.update('cluster', { ...draft, network: { ...defaultClusterNetwork, addressPools: ['10.1.0.0/24'] } });
    });
    const { stderr } = await deploy(`services:\n${on('m', 'a')}${on('n', 'b')}networks: { m: , n: }`);
    expect(stderr).toMatch(
      /^WILL FAIL \(1 of 1\): service app_b .* app_n has no subnet: address pools are exhausted.*\n$/,
    );
  });

  test('ports', async () => {
    const { deploy } = await cluster();
    const { stderr } = await deploy(
      `services:\n${on('default', 'a', 'ports: [10001-12768]')}${on('default', 'b', 'ports: [80]')}`,
    );
    expect(stderr).toMatch(/^WILL FAIL \(1 of 1\): service app_b .* no port among 30000-32767 is free.*\n$/);
  });
});

describe('files of commands', () => {
  test.each([
    ['secret create s big', 'a secret'],
    ['config create c big', 'a config'],
    ['service create --env-file big x', 'an env file'],
    ['ca --rotate --ca-cert big', 'a file of certificates or keys'],
    ['backup verify big', 'a backup'],
  ])('%s is refused by its size', async (line, kind) => {
    const { cwd, run, write } = await cluster();
    write('big', '');
    truncateSync(join(cwd, 'big'), 3e9);
    expect((await run(...line.split(' '))).stderr).toContain(`big is too large: ${kind} may have at most`);
  });

  test("Docker's config.json is not read beyond its limit", async () => {
    const { run, write } = await cluster();
    write('config.json', ' '.repeat(2 ** 21));
    const { stderr } = await run('service', 'create', '-d', '--with-registry-auth', 'registry.test/x');
    expect(stderr).toContain('config.json is too large');
  });

  test('a login in Latin-1 is not sent garbled', async () => {
    const { run, write } = await cluster();
    write('config.json', Buffer.from('{"auths":{"registry.test":{"username":"a","password":"ü"}}}', 'latin1'));
    const { stderr } = await run('service', 'create', '-d', '--with-registry-auth', 'registry.test/x');
    expect(stderr).toContain('config.json is not UTF-8');
  });

  test('an endless input ends at the limit', async () => {
    const endless = new Readable({ read: () => void endless.push(Buffer.alloc(65_536)) });
    await expect(readUserStream(endless, 'a secret', 'standard input')).rejects.toThrow('standard input is too large');
  });

  test('--env-file reads UTF-16, and refuses Latin-1', async () => {
    const { run, write, stored } = await cluster();
    const create = () => run('service', 'create', '-d', '--name', 'web', '--env-file', 'e', 'registry.test/x');
    write('e', Buffer.from('A="Müller"\r\n', 'latin1'));
    expect((await create()).stderr).toContain('e is not UTF-8 in line 1: save it as UTF-8');
    write('e', Buffer.from('\ufeffA="Müller"\r\n', 'utf16le'));
    await create();
    expect(stored('web').spec.TaskTemplate.ContainerSpec.Env).toEqual(['A="Müller"']);
  });
});

describe('foreign text stays text', () => {
  const [hostile, escaped] = ['\u001b]0;T\u0007\u202e', '\\u001b]0;T\\u0007\\u202e'];

  test('in a paused update', async () => {
    const { api, run, stored } = await cluster();
    await api.service(web());
    const { meta: _, ...draft } = stored('web');
    const updateStatus = { state: 'paused', message: hostile, startedAt: 1 } as const;
    await api.node.store.transact((tx) => tx.update('service', { ...draft, updateStatus }));
    expect((await run('service', 'scale', '-d', 'web=2')).stderr).toContain(escaped);
  });

  test('in the lists of inspect --pretty', async () => {
    const { deploy, run } = await cluster();
    const a = { image: 'registry.test/x', tmpfs: `/${hostile}`, configs: [{ source: 'c', target: '/\u202e' }] };
    await deploy(JSON.stringify({ services: { a }, configs: { c: { content: 'c' } } }));
    const { stdout } = await run('service', 'inspect', '--pretty', 'app_a');
    expect(stdout).toContain(`/${escaped} (tmpfs`);
    expect(stdout).toContain('/\\u202e (config');
  });

  test('in warnings and in errors of this client', async () => {
    const { deploy, run } = await cluster();
    const results = [
      await deploy(`services: { a: { image: registry.test/x, healthcheck: { test: [${JSON.stringify(hostile)}] } } }`),
      await run('service', 'logs', hostile),
      await run('service', 'ls', `--${hostile}`),
      await run('stack', 'rm', hostile),
    ];
    for (const { stderr } of results) expect(stderr).toContain(escaped);
  });
});

describe('a message says what to do', () => {
  async function crashed() {
    const world = await cluster();
    await world.deploy('services: { api: { image: registry.test/x } }');
    const status = { state: TaskState.failed, timestamp: 1, message: 'started', err: 'task: non-zero exit (3)' };
    const dataWarning = 'has lost its files';
    await world.api.node.addTask('t'.repeat(25), world.stored('app_api').id, { status, dataWarning });
    return world;
  }

  test.each([
    ['service logs api', 'no such task or service: api: did you mean app_api?'],
    ['service ps api', 'no such service: api: did you mean app_api?'],
    ['service scale api=2', 'did you mean app_api?'],
    ['task explain api.1', 'did you mean app_api.1?'],
    ['task explain app_api.1', '  Ended: it failed, to be replaced: non-zero exit (3)\n'],
    ['service explain app_api', '  app_api.1 has lost its files'],
    ['service logs --since yesterday app_api', 'yesterday: use an age (42m'],
    ['node drain n1', 'Did you mean: tscluster node update --availability drain NODE'],
    ['login', 'Logins are those of "docker login": add --with-registry-auth'],
  ])('%s', async (line, text) => {
    const { stdout, stderr } = await (await crashed()).run(...line.split(' '));
    expect(stdout + stderr).toContain(text);
  });

  test("a stack's volume is named in full", async () => {
    const { deploy, run } = await cluster();
    await deploy('{ services: { db: { image: registry.test/x, volumes: ["data:/data"] } }, volumes: { data: {} } }');
    const node = (await run('node', 'ls', '-q')).stdout.trim();
    expect((await run('volume', 'move', 'data', node)).stderr).toContain('"data": did you mean app_data?');
  });

  test('the task that serves heads its slot, also above a newer one that failed', async () => {
    const { api, deploy, run, stored } = await cluster();
    await deploy('services: { api: { image: registry.test/x } }');
    const status = { state: TaskState.failed, timestamp: 1, message: 'started', err: '' };
    await api.node.addTask('a'.repeat(25), stored('app_api').id);
    await api.node.addTask('b'.repeat(25), stored('app_api').id, { status, desired: TaskState.shutdown });
    expect((await run('service', 'ps', 'app_api')).stdout).toMatch(/\na+ +app_api.1 .*Running.*\nb+ +\\_ app_api.1/);
  });

  test('a container that has ended is named, with the reason', async () => {
    const { api } = await crashed();
    const { body } = await api.post('/containers/app_api/exec', { Cmd: ['sh'] });
    expect(body['message']).toMatch(
      /is not running: .* app_api.1 is failed \(task: non-zero exit \(3\)\).*explain app_api/,
    );
  });

  test('an image without its tag names the variable', async () => {
    const { stderr } = await (await cluster()).deploy('services: { a: { image: "nginx:${TAG}" } }');
    expect(stderr).toContain('"nginx:" is not a valid repository/tag (not set in the shell or in .env: TAG)');
  });

  test('nodes that cannot be removed yet, or share a name', async () => {
    const { api, run } = await cluster();
    await api.node.addNode('n2old', { status: { state: 'down', message: '', addr: '', since: 0 } });
    await api.node.addNode('n2new');
    expect((await run('node', 'rm', 'host-n2')).stderr).toContain('use an id, such as n2old (down) or n2new (ready)');
    expect((await run('node', 'rm', 'n2new')).stderr).toContain('wait until "tscluster node ls" shows it as down');
  });
});
