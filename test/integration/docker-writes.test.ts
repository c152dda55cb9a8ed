/** A write by Docker's real client keeps tscluster's extensions. The API runs on a store in memory. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { keepPortExtensions } from '../../src/api/services/other-clients.ts';
import { TestApi } from '../../src/api/testing/fake-node.ts';
import { runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { serviceRules } from '../../src/model/rules/service.ts';
import type { Type } from '../../src/model/rules/types.ts';
import { extensionLabels } from '../../src/model/services/extension-labels.ts';
import { ownLabels } from '../../src/model/services/labels.ts';
import { listSecretVariables } from '../../src/model/services/secret-variables.ts';
import { execute } from '../e2e/hosts.ts';
import { dockerClients } from '../support/docker-client.ts';

const clients = dockerClients();

function makeFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'tsc-docker-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** Runs Docker's client against the socket in `folder`, and returns its warnings. */
async function runDocker(path: string, folder: string, line: string): Promise<string> {
  const env = { ...process.env, DOCKER_CONFIG: folder, DOCKER_HOST: `unix://${folder}/api.sock` };
  const { code, stderr } = await execute(path, line.split(' '), { env });
  expect(code, `${line}: ${stderr}`).toBe(0);
  return stderr;
}

async function makeCluster(path = '') {
  const api = await TestApi.make();
  const cwd = makeFolder();
  await api.app.listen({ path: join(cwd, 'api.sock') });
  onTestFinished(() => api.app.close());
  const docker = (line: string) => runDocker(path, cwd, line);
  const ours = async (line: string) => {
    const { code, stderr } = await runCommand(line.split(' '), {
      env: { TSCLUSTER_HOST: `unix://${cwd}/api.sock` },
      cwd,
    });
    expect(code, `${line}: ${stderr}`).toBe(0);
    return stderr;
  };
  const deployWith =
    (run: typeof docker) =>
    (a: object, networks = {}, secrets = {}, volumes = {}) => {
      writeFileSync(
        join(cwd, 'app.yml'),
        JSON.stringify({ version: '3.8', networks, secrets, volumes, services: { a: { image: 'x', ...a } } }),
      );
      return run(`stack deploy ${run === ours ? '-d ' : ''}--resolve-image never -c ${cwd}/app.yml app`);
    };
  const read = () => api.node.store.view.serviceByName('app_a') ?? expect.fail('no service');
  const listPorts = () =>
    (read().spec.EndpointSpec?.Ports ?? []).map(({ HostIP, PublishedPort, TargetPort, Source }) =>
      [HostIP || '*', PublishedPort ?? '', TargetPort, ...(Source ? [Source] : [])].join(':'),
    );
  return { api, docker, ours, read, listPorts, deploy: deployWith(ours), deployWithDocker: deployWith(docker) };
}

/** Makes a value that has every option of a type. Undefined: the type refuses all values. */
function fill(type: Type<unknown>): unknown {
  const inner = Object.entries(type.options ?? {}).map(([key, option]) => [key, fill(option)]);
  const whole = Object.fromEntries(inner.filter(([, value]) => value !== undefined));
  const values = type.options
    ? [whole, [whole]]
    : ['192.0.2.1', 1, true, ['192.0.2.1'], [1], [[1, 1]], [['x']], { x: 'x' }];
  return values.find((value) => {
    try {
      return type.decode(value, '') !== undefined;
    } catch {
      return false;
    }
  });
}

const newest = clients.at(-1)?.path;

test.skipIf(newest === undefined)("each field of the rule book that Docker's client drops is put back", async () => {
  const Spec = fill(serviceRules);
  Spec.TaskTemplate.Runtime = 'container';
  Spec.TaskTemplate.ContainerSpec.Image = 'x:1';
  const folder = makeFolder();
  const posted = [];
  // No cluster accepts all options at once, so this server only shows the spec and takes it back.
  const server = createServer(async (request, response) => {
    if (request.method === 'POST') posted.push(await json(request));
    response.writeHead(200, { 'Api-Version': '1.50', 'Content-Type': 'application/json' });
    response.end(JSON.stringify({ ID: 'a', Spec }));
  }).listen(join(folder, 'api.sock'));
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  await runDocker(newest, folder, 'service scale -d a=1');
  expect(posted[0].EndpointSpec.Ports[0]).not.toHaveProperty('HostIP');
  expect(keepPortExtensions(posted[0], Spec).spec).toMatchObject(Spec);
});

/** A value for each of our labels. A scheduled job can have no route, so there are two services. */
const ofSite = {
  failoverDelay: '1m',
  progressDeadline: '2m',
  drainDelay: '2s',
  drainTimeout: '3s',
  dependsOn: 'app_b=service_started',
  optionalDependencies: 'app_b',
  stopsBefore: 'app_c',
  routes: 'a.test:81,tls=off',
  sticky: 'false',
  oneNode: 'true',
  noBackup: '/data',
  database: 'false',
  rebalance: 'false',
  exclusive: 'true',
  autoscale: 'min=1,max=3,cpu=70',
  devices: '/dev/fuse',
  deviceRules: 'c 188:* rwm',
  privileged: 'true',
  pid: 'host',
  ipc: 'host',
  securityOptions: 'no-new-privileges',
  runtime: 'runsc',
};
const ofJob = {
  schedule: '@daily',
  scheduleZone: 'Europe/Berlin',
  runDeadline: '5m',
  runOverlap: 'replace',
  runTimeout: '1h',
  openPorts: '9090',
};

test('these tests have a value for each of our labels', () => {
  // The consent to leave a volume is not meant to last.
  expect([...Object.keys({ ...ofSite, ...ofJob }), 'leaveVolume'].sort()).toEqual(Object.keys(ownLabels).sort());
});

describe.for(clients)('$name', ({ path }) => {
  const withDocker = test.skipIf(path === undefined);

  withDocker.each([0, 1, 2])('can take way %i out of the refusal of replicas on an external volume', async (way) => {
    const { docker, deployWithDocker, read } = await makeCluster(path);
    await docker('volume create ext');
    const send = ({ name = 'ext', ...labels }) =>
      deployWithDocker(
        { volumes: ['data:/d'], deploy: { replicas: 2, labels } },
        {},
        {},
        { data: { external: true, name } },
      );
    const refusal = await send({}).then(() => expect.fail('not refused'), String);
    await send(parse(refusal.match(/^ {4}.*/gm)[way]));
    expect(read().spec.Mode.Replicated.Replicas).toBe(2);
  });

  withDocker.each([
    ['site', ofSite, { resources: { limits: { cpus: '1' } } }],
    ['job', ofJob, { mode: 'replicated-job' }],
  ])('keeps every extension of a %s', async (_, values, deploy) => {
    const cluster = await makeCluster(path);
    const rows = Object.entries(values).map(([row, value]) => ({ ...ownLabels[row], value }));
    const keyed = rows.filter(({ name }) => extensionLabels.some((one) => one.name === name));
    const pick = (some: typeof rows, field: string) => Object.fromEntries(some.map((row) => [row[field], row.value]));
    const ports = [{ published: 8080, target: 80, host_ip: '127.0.0.1', source: 'masquerade' }];
    const labels = pick(
      rows.filter((row) => !keyed.includes(row)),
      'name',
    );
    const keys = pick(keyed, 'stackKey');
    const service = {
      ...keys,
      ...(keys['x-routes'] && { 'x-routes': [keys['x-routes']] }),
      deploy: { ...deploy, labels },
    };
    await cluster.deploy({ ...service, ports });
    const expectAll = (step: string) => {
      expect(cluster.read().spec.Labels, step).toMatchObject(pick(rows, 'name'));
      expect(cluster.listPorts(), step).toEqual(['127.0.0.1:8080:80:masquerade']);
    };
    for (const step of [
      'scale -d app_a=2',
      'update -d --env-add A=1 app_a',
      'rollback -d app_a',
      'update -d --rollback app_a',
    ]) {
      await cluster.docker(`service ${step}`);
      expectAll(step);
    }
    const said = await cluster.deployWithDocker({ ...service, image: 'x:2', ports: ['127.0.0.1:8080:80'] });
    expectAll('stack deploy');
    expect(cluster.read().spec.TaskTemplate.ContainerSpec.Image).toBe('x:2');
    for (const { stackKey } of keyed) expect(/keeps its (.*), because/.exec(said)[1]).toContain(stackKey);
  });

  withDocker('scales a port with two addresses without a new revision', async () => {
    const { deploy, docker, read } = await makeCluster(path);
    await deploy({ ports: ['127.0.0.1:6390:6379', '10.0.0.1:6390:6379', '127.0.0.1::81', '81'] });
    const { revision, spec } = read();
    expect(await docker('service scale -d app_a=2')).toBe('');
    expect([read().revision, read().spec.EndpointSpec.Ports]).toEqual([revision, spec.EndpointSpec.Ports]);
  });

  withDocker.each([
    [['127.0.0.1:6390:6379'], '--publish-rm 6379 --publish-add 6391:6379', ['127.0.0.1:6391:6379'], true],
    [['127.0.0.1:6390:6379'], '--publish-rm 6379 --publish-add 6390:6380', ['127.0.0.1:6390:6380'], true],
    [
      ['127.0.0.1:6390:6379'],
      '--publish-rm 6379 --publish-add mode=host,published=6390,target=6379',
      ['127.0.0.1:6390:6379'],
      true,
    ],
    [['127.0.0.1:1:2', '10.0.0.1:1:2'], '--publish-add 3:4', ['10.0.0.1:1:2', '127.0.0.1:1:2', '*:3:4'], false],
    [['127.0.0.1:1:2', '10.0.0.1:1:2'], '--publish-rm 2 --publish-add 3:2', ['10.0.0.1:3:2', '127.0.0.1:3:2'], true],
    [['127.0.0.1:1:2', '10.0.0.1:1:3'], '--publish-rm 3', ['127.0.0.1:1:2'], false],
    [['127.0.0.1:1:2', '3:2'], '--publish-add 1:2/udp', ['127.0.0.1:1:2', '*:1:2', '*:3:2'], false],
    [['127.0.0.1:1:2'], '--publish-add 3:2', ['127.0.0.1:1:2', '*:3:2'], false],
  ])('changes %j with %s to %j, and warns: %s', async (ports, flags, changed, warns) => {
    const { deploy, docker, listPorts } = await makeCluster(path);
    await deploy({ ports });
    const said = await docker(`service update -d ${flags} app_a`);
    expect([listPorts().sort(), said.includes('127.0.0.1')]).toEqual([changed.toSorted(), warns]);
  });

  withDocker('keeps the address of a port that its stack file renumbers, or swaps with another', async () => {
    const { deploy, deployWithDocker, listPorts } = await makeCluster(path);
    await deploy({ ports: ['127.0.0.1:6390:6379', '8080:80'] });
    expect(await deployWithDocker({ ports: ['127.0.0.1:6392:6379', '8080:80'] })).toContain('6379 only on 127.0.0.1');
    expect(listPorts()).toEqual(['127.0.0.1:6392:6379', '*:8080:80']);
    await deployWithDocker({ ports: ['127.0.0.1:8080:6379', '6392:80'] });
    expect(listPorts()).toContain('127.0.0.1:8080:6379');
  });

  withDocker("closes a database's new port in a stack, and the label of its warning opens it", async () => {
    const { deploy, deployWithDocker, docker, listPorts } = await makeCluster(path);
    await deployWithDocker({ ports: ['5433:5432', '8080:80'] });
    expect(listPorts()).toEqual(['127.0.0.1:5433:5432', '*:8080:80']);
    const ports = ['5433:5432', '6390:6379', '8080:80'];
    const said = await deployWithDocker({ ports });
    expect(listPorts()).toEqual(['127.0.0.1:5433:5432', '127.0.0.1:6390:6379', '*:8080:80']);
    const labelled = { ports, deploy: { labels: [/only on 127.0.0.1 .* the label (\S+)/.exec(said)[1]] } };
    const open = ports.map((port) => `*:${port}`);
    for (const send of [deployWithDocker, deploy])
      expect([await send(labelled), listPorts()]).toEqual([expect.not.stringContaining('127.0.0.1'), open]);
    await docker('service rm app_a');
    await deployWithDocker(labelled);
    expect(listPorts()).toEqual(open);
  });

  withDocker("leaves a database's port open if it is open already, or comes from --publish", async () => {
    const { deployWithDocker, docker, listPorts } = await makeCluster(path);
    await docker('service create -d --no-resolve-image --name app_a -l com.docker.stack.namespace=app -p 5433:5432 x');
    await docker('service update -d --publish-add 6390:6379 app_a');
    expect(await deployWithDocker({ ports: ['5433:5432', '6390:6379'] })).not.toContain('127.0.0.1');
    expect(listPorts()).toEqual(['*:5433:5432', '*:6390:6379']);
  });

  withDocker('opens a port by adding the label, and a rollback closes it', async () => {
    const { deploy, docker, listPorts } = await makeCluster(path);
    const ports = ['10.0.0.1:8080:80', '127.0.0.1:8080:80'];
    await deploy({ ports });
    await docker('service update -d --label-add tscluster.open-ports=8080 app_a');
    expect(listPorts()).toEqual(['*:8080:80']);
    await docker('service rollback -d app_a');
    expect(listPorts()).toEqual(ports);
  });

  withDocker('opens a port in two updates', async () => {
    const { deploy, docker, listPorts } = await makeCluster(path);
    await deploy({ ports: ['127.0.0.1:6390:6379'] });
    for (const flag of ['rm 6379', 'add 6390:6379']) await docker(`service update -d --publish-${flag} app_a`);
    expect(listPorts()).toEqual(['*:6390:6379']);
  });

  withDocker('makes networks that our deploy of the same file accepts without a warning', async () => {
    const { deploy, deployWithDocker } = await makeCluster(path);
    const ipam = { config: [{ subnet: '10.9.0.0/24' }] };
    const back = { internal: true, attachable: true, labels: { team: 'a' }, driver_opts: { encrypted: '' }, ipam };
    const service = { networks: ['back', 'default'] };
    await deployWithDocker(service, { back });
    expect(await deploy(service, { back })).not.toContain('WARNING');
  });

  withDocker("keeps a secret's variable, until the file drops the secret or sets the name", async () => {
    const { api, deploy, deployWithDocker, docker, read } = await makeCluster(path);
    await api.post('/secrets/create', { Name: 'url', Data: btoa('x') });
    const [a, secrets] = [{ secrets: [{ source: 'url', 'x-env': 'URL' }] }, { url: { external: true } }];
    const readUses = () => read().spec.TaskTemplate.ContainerSpec.Secrets ?? [];
    await deploy(a, {}, secrets);
    const uses = readUses();
    expect(uses).toHaveLength(2);
    await docker('service update -d --env-add A=1 app_a');
    expect(readUses()).toEqual(uses);
    expect(await deployWithDocker(a, {}, secrets)).toContain('keeps its x-env');
    expect(readUses()).toEqual(uses);
    await deployWithDocker({ ...a, environment: { URL: 'y' } }, {}, secrets);
    expect(readUses()).toEqual(uses.slice(0, 1));
    await deploy(a, {}, secrets);
    await deployWithDocker({});
    expect(readUses()).toEqual([]);
  });

  withDocker('gives the variable to a new secret at the same target', async () => {
    const { api, deploy, deployWithDocker, docker, read } = await makeCluster(path);
    const names = ['v1', 'v2', 'v3'];
    for (const Name of names) await api.post('/secrets/create', { Name, Data: btoa('x') });
    const secrets = Object.fromEntries(names.map((name) => [name, { external: true }]));
    const readSource = () => listSecretVariables(read().spec.TaskTemplate.ContainerSpec).get('URL')?.SecretName;
    await deploy({ secrets: [{ source: 'v1', target: 'url', 'x-env': 'URL' }] }, {}, secrets);
    const earlier = { source: 'v1', target: 'earlier' };
    await deployWithDocker({ secrets: [earlier, { source: 'v2', target: 'url' }] }, {}, secrets);
    expect(readSource()).toBe('v2');
    await docker('service update -d --secret-rm v2 --secret-add source=v3,target=url app_a');
    expect(readSource()).toBe('v3');
    await docker('service update -d --secret-rm v3 app_a');
    expect(readSource()).toBeUndefined();
  });

  const route = 'a.test:80,tls=off';
  const withLabel = { deploy: { labels: { [ownLabels.routes.name]: route } } };

  withDocker.each(['', '--with-registry-auth '])('removes the label of a key with %s--label-rm', async (flag) => {
    const { deploy, docker, read } = await makeCluster(path);
    await deploy({ 'x-routes': [route] });
    await docker(`service update -d ${flag}--label-rm ${ownLabels.routes.name} app_a`);
    expect(read().spec.Labels).not.toHaveProperty([ownLabels.routes.name]);
  });

  withDocker('removes a label that has left deploy.labels, whoever has written it', async () => {
    const { deploy, deployWithDocker, read } = await makeCluster(path);
    for (const write of [deploy, deployWithDocker]) {
      await write(withLabel);
      expect(await deployWithDocker({})).not.toContain('keeps');
      expect(read().spec.Labels).not.toHaveProperty([ownLabels.routes.name]);
    }
  });

  withDocker('keeps a key that a rollback has brought back, and takes the value of deploy.labels', async () => {
    const { deploy, deployWithDocker, ours, read } = await makeCluster(path);
    await deploy({ 'x-routes': ['old.test:80,tls=off'] });
    await deploy({});
    await ours('stack rollback -d --to 1 app');
    await deployWithDocker({});
    expect(read().spec.Labels[ownLabels.routes.name]).toContain('old.test');
    await deployWithDocker(withLabel);
    expect(read().spec.Labels[ownLabels.routes.name]).toBe(route);
  });

  withDocker('keeps the keys of a deploy by 0.8.0, which has no record of them', async () => {
    const { api, deploy, deployWithDocker, read } = await makeCluster(path);
    await deploy({ 'x-routes': [route] });
    const { KeyLabels: _, ...deployed } = read().deployed;
    await api.node.store.transact((tx) => tx.update('service', { ...read(), deployed }));
    await deployWithDocker({});
    expect(read().spec.Labels[ownLabels.routes.name]).toBe(route);
  });
});

describe('on purpose', () => {
  test('our own client opens a port', async () => {
    const { deploy, ours, listPorts } = await makeCluster();
    await deploy({ ports: ['127.0.0.1:8080:80'] });
    await ours('service update -d --publish-rm 80 --publish-add 8080:80 app_a');
    expect(listPorts()).toEqual(['*:8080:80']);
  });

  test.each(['', '0.0.0.0'])('a program opens a port with the HostIP "%s", and removes a label', async (HostIP) => {
    const { api, deploy, read, listPorts } = await makeCluster();
    await deploy({ ports: ['127.0.0.1:8080:80'], 'x-drain-delay': '2s' });
    const { spec, meta } = read();
    const { [ownLabels.drainDelay.name]: _, ...Labels } = spec.Labels;
    const EndpointSpec = { Ports: [{ PublishedPort: 8080, TargetPort: 80, HostIP }] };
    await api.post(`/services/app_a/update?version=${meta.version}`, { ...spec, Labels, EndpointSpec });
    expect([listPorts(), read().spec.Labels]).toEqual([[`${HostIP || '*'}:8080:80`], Labels]);
  });
});
