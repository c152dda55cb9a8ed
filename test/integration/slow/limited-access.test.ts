/** Access limited to stacks, through TLS, the real API, the leader's handlers and the command line. */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { givesRoot } from '../../../src/access/grants.ts';
import { fileVerdicts, labelVerdicts, networkVerdicts, serviceVerdicts } from '../../../src/access/verdicts.ts';
import { LimitedApis, limitedApisMax } from '../../../src/api/access/limited-apis.ts';
import { rights } from '../../../src/api/access/rights.ts';
import { configSpec, networkSpec, secretSpec } from '../../../src/api/schemas.ts';
import { selfId } from '../../../src/api/testing/fake-node.ts';
import { World } from '../../../src/api/testing/remote.ts';
import { runCommand } from '../../../src/cli/testing/fake-daemon.ts';
import { createClient } from '../../../src/client/index.ts';
import { ByteStream } from '../../../src/lib/byte-stream.ts';
import { silentLog } from '../../../src/lib/log.ts';
import { realClock } from '../../../src/lib/real.ts';
import { memoryDuplex } from '../../../src/lib/testing/memory-duplex.ts';
import { createTurnsLoop } from '../../../src/manager/controlapi/index.ts';
import { methodVerdicts } from '../../../src/manager/controlapi/limited.ts';
import { serviceRecord } from '../../../src/manager/dispatcher/network/records.ts';
import { guardStore } from '../../../src/manager/store/guard.ts';
import { forgetServices } from '../../../src/manager/writes/removed.ts';
import { noUsage } from '../../../src/model/messages/usage.ts';
import { listAliases } from '../../../src/model/networks/aliases.ts';
import { tableNames } from '../../../src/model/objects.ts';
import { imageIn } from '../../../src/model/releases/image-pin.ts';
import { serviceRules } from '../../../src/model/rules/service.ts';
import { ownLabels, stackLabel } from '../../../src/model/services/labels.ts';
import { isWaiting } from '../../../src/model/services/next-spec.ts';
import { originOf } from '../../../src/model/services/one-off.ts';
import { TaskState } from '../../../src/model/task-state.ts';
import { listRemoved } from '../../../src/model/volumes/removed.ts';
import { createRequest, generateKey, issueNodeCertificate } from '../../../src/pki/certificate.ts';
import { createAuthority } from '../../../src/pki/root.ts';
import { logOf } from '../../../src/worker/network/proxy/log.ts';
import { projectDir } from '../../e2e/hosts.ts';
import { Product } from '../../e2e/product.ts';

const mark = 'planted-mark';
const [own, foreign] = [{ [stackLabel]: 'shop' }, { [stackLabel]: 'bank' }];
const File = { Name: 'f' };
let world: World;
let dir: string;
let admin;
let ci;

const view = () => world.api.node.store.view;
const findAccess = (name: string) => [...view().list('access')].find((one) => one.name === name);
const callAsCi = (method, request) =>
  world.api.node.manager().call(method, { ...request, limitedTo: findAccess('ci').id });
const guarded = () => guardStore(world.api.node.store, findAccess('ci').id);
const denied = { kind: 'permission_denied' };
const write = (name: string, text: string) => writeFileSync(join(dir, name), text);

function cli(who, line: string) {
  const endpoint = {
    host: who.host ?? `tcp://127.0.0.1:${world.port}`,
    tls: { ca: who.caPem, cert: who.certPem, key: who.keyPem },
  };
  const env = { TSCLUSTER_HOST: `unix://${dir}/unused`, PATH: dir, ADMIN_PASSWORD: 'a', DB_PASSWORD: 'b' };
  const words = line
    .replace(/^tscluster /, '')
    .replaceAll("'", '')
    .split(' ');
  return runCommand(words, { cwd: dir, env, clock: realClock, createClient: async () => createClient(endpoint) });
}

async function ok(who, line: string): Promise<string> {
  const { code, stdout, stderr } = await cli(who, line);
  expect(code, `${line}: ${stderr}`).toBe(0);
  return stdout + stderr;
}

async function fails(who, line: string): Promise<string> {
  const { version } = view();
  const { code, stderr } = await cli(who, line);
  expect([code, view().version], `${line}: ${stderr}`).toEqual([1, version]);
  return stderr;
}

async function followAdvice(text: string): Promise<void> {
  for (const line of text.match(/tscluster access update .*/g)) await ok(admin, line);
}

function makeSpec({ Name = 'shop_new', labels = {}, task = {}, Ports = [], ...container } = {}) {
  const TaskTemplate = { ...task, ContainerSpec: { Image: 'app', ...container } };
  return {
    Name,
    Labels: { ...own, ...labels },
    Mode: { Replicated: { Replicas: 1 } },
    EndpointSpec: { Ports },
    TaskTemplate,
  };
}

const mount = (Type: string, Source: string, more = {}) => ({ Mounts: [{ Type, Source, Target: '/m', ...more }] });
const label = (name: string, value: string) => ({ labels: { [`tscluster.${name}`]: value } });
const attach = (Target: string, Aliases = []) => ({ task: { Networks: [{ Target, Aliases }] } });
const share = (device: string) => ({
  VolumeOptions: { DriverConfig: { Options: { type: 'none', o: 'bind', device } } },
});
const bankSecret = { Secrets: [{ File, SecretID: 'secretid', SecretName: 'bank_it' }] };
const bankConfig = { Configs: [{ File, ConfigID: 'configid', ConfigName: 'bank_it' }] };

function update(who, changes: object) {
  const route = `POST /services/shop_it/update?version=${view().serviceByName('shop_it').meta.version}`;
  return world.ask(who, route, makeSpec({ Name: 'shop_it', ...changes }));
}

/** Two stacks, in which one object of each kind is called `it`. Those of `bank` carry the mark. */
async function setUp(): Promise<void> {
  world = await World.make();
  dir = mkdtempSync(join(tmpdir(), 'tsc-access-'));
  const { api } = world;
  const marked = { Name: 'bank_it', Labels: { ...foreign, mark } };
  await api.node.store.transact((tx) => {
    for (const table of ['secret', 'config']) {
      tx.create(table, { id: `${table}id`, spec: { ...marked, Data: btoa(`me:${mark}`) } });
      tx.create(table, { id: `own${table}`, spec: { Name: 'shop_it', Labels: own, Data: btoa('http://chat.test/') } });
    }
    tx.create('volume', { id: 'bank_it', spec: marked });
    tx.create('volume', { id: 'shop_it', spec: { Name: 'shop_it', Labels: {} } });
  });
  await api.node.addNetwork('networkid', { spec: { ...marked, Driver: 'overlay' } });
  await api.post('/networks/create', { Name: 'shop_it', Labels: own, Driver: 'overlay' });
  const labels = { ...marked.Labels, 'tscluster.routes': `${mark}.test:80,tls=internal` };
  const uses = { ...bankSecret, ...attach('bank_it', [mark]), ...mount('volume', 'bank_share', share(`/${mark}`)) };
  await api.node.addTask(
    'banktask',
    await api.service(makeSpec({ Name: 'bank_it', labels, Env: [`A=${mark}`], ...uses })),
  );
  await api.node.addTask('shoptask', await api.service(makeSpec({ Name: 'shop_it' })));
  admin = await world.give('admin', false);
  ci = await world.give('ci', false, {
    Stacks: ['shop', 'pr-*'],
    Allow: ['domain=shop.test', 'domain=*.pr.test', 'bind=/srv:ro'],
  });
}

async function tearDown(): Promise<void> {
  await world.close();
  rmSync(dir, { recursive: true });
}

test('every option, label and control method has a verdict', () => {
  const listPaths = ({ options = {} }, path = []) =>
    Object.keys(options).length === 0
      ? [path.join('.')]
      : Object.entries(options).flatMap(([key, type]) => listPaths(type, [...path, key]));
  expect(new Set(serviceVerdicts.keys())).toEqual(new Set(listPaths(serviceRules)));
  expect(new Set(networkVerdicts.keys())).toEqual(new Set(listPaths(networkSpec)));
  expect(new Set(fileVerdicts.keys())).toEqual(new Set([...listPaths(secretSpec), ...listPaths(configSpec)]));
  expect(new Set(Object.keys(labelVerdicts))).toEqual(new Set(Object.keys(ownLabels)));
  const methods = readFileSync(join(projectDir, 'src/model/messages/control.ts'), 'utf8').match(
    /(?<=^ {2}')\w+\.\w+(?=': )/gm,
  );
  expect(new Set(Object.keys(methodVerdicts))).toEqual(new Set(methods));
});

describe('a way to a host or to another stack', () => {
  beforeAll(setUp);
  afterAll(tearDown);

  /** The guard must refuse it by itself too, without the check that comes before the handler. */
  async function refuseSpec(changes: object): Promise<string> {
    const [spec, { version }] = [makeSpec(changes), view()];
    await expect(guarded().transact((tx) => tx.create('service', { id: 'new', spec }))).rejects.toMatchObject(denied);
    expect((await world.ask(ci, 'POST /tscluster/plan/check', { services: [{ spec }] })).status).toBe(403);
    const { status, text } = await world.ask(ci, 'POST /services/create', spec);
    expect([status, view().version, text.includes(mark)], text).toEqual([403, version, false]);
    return JSON.parse(text).message;
  }

  async function acceptSpec(changes: object): Promise<void> {
    const { status, text } = await world.ask(ci, 'POST /services/create', makeSpec(changes));
    expect(status, text).toBe(201);
    expect((await world.ask(ci, `DELETE /services/${JSON.parse(text).ID}`)).status).toBe(200);
    // The next case has this name and other mounts, and must not count as its successor.
    await world.api.node.store.transact((tx) => forgetServices(tx, listRemoved(tx.cluster())));
  }

  test.each([
    ['bind=/run/tscluster', mount('bind', '/run/tscluster')],
    ['bind=/etc/localtime', mount('bind', '/etc/localtime')],
    ['bind=/srv', mount('bind', '/srv')],
    ['bind=/srv/../etc:ro', mount('bind', '/srv/../etc', { ReadOnly: true })],
    ['volume=bank_it', mount('volume', 'bank_it')],
    ['volume=bank_it', mount('volume', 'bank_it', { VolumeOptions: { Labels: { 'tscluster.one-node': 'false' } } })],
    ['volume=bank_it', { ...mount('volume', 'bank_it'), ...label('one-node', 'false') }],
    ['volume=bank_it:ro', mount('volume', 'bank_it', { ReadOnly: true, VolumeOptions: { NoCopy: true } })],
    ['volume=bank_it', mount('volume', 'bank_it', { ReadOnly: true })],
    ['volume=shop{{.Task.Slot}}_a', mount('volume', 'shop{{.Task.Slot}}_a')],
    ...['bank_it', 'networkid', 'netw'].map((reference) => ['network=bank_it', attach(reference)]),
    ['network=bank_it hostname=db', { ...attach('bank_it'), Hostname: 'db' }],
    ['secret=bank_it', bankSecret],
    ['config=bank_it', bankConfig],
    ['port=22', { Ports: [{ TargetPort: 1, PublishedPort: 22 }] }],
    ['port=any/udp', { Ports: [{ TargetPort: 1, Protocol: 'udp', PublishMode: 'host' }] }],
    ['domain=bank.test', label('routes', 'bank.test/login:80,tls=off')],
    ['domain=a.b.pr.test', label('routes', 'a.b.pr.test:80,tls=off')],
    ['route-secret=bank_it', label('routes', 'shop.test:80,tls=internal,auth=bank_it')],
    ['config=bank_it', label('routes', 'shop.test:80,tls=internal,rate=5/m,error_page=bank_it')],
  ])('needs the grant %s, which the printed command gives', async (grants, changes) => {
    const said = await refuseSpec(changes);
    expect(said).toMatch(/With that it could .+ To allow it/);
    await followAdvice(said);
    await acceptSpec(changes);
    await ok(admin, `access update ci --allow-rm ${grants.replace(' ', ' --allow-rm ')}`);
    world.agents.delete(ci.certPem);
  });

  test.each([
    mount('volume', 'shop_a', share('/')),
    mount('volume', 'bank_share', share('/other')),
    mount('volume', 'shop_a', { VolumeOptions: { DriverConfig: { Name: 'plugin' } } }),
    mount('volume', 'shop_a', { VolumeOptions: { Labels: foreign } }),
    mount('volume', '{{index .Service.Labels "a"}}'),
    mount('bind', '/srv:ro'),
    mount('bind', '/srv', { ReadOnly: true, BindOptions: { Propagation: 'rshared' } }),
    mount('bind', '/srv', { ReadOnly: true, BindOptions: { ReadOnlyNonRecursive: true } }),
    label('privileged', 'true'),
    label('devices', '/dev/sda'),
    label('device-cgroup-rules', 'b 8:* rwm'),
    label('pid', 'host'),
    label('ipc', 'host'),
    label('security-opt', 'no-new-privileges,seccomp=unconfined'),
    label('runtime', 'other'),
    label('unknown', 'a'),
    label('depends-on', 'bank_it=service_completed_successfully'),
    { labels: { 'stack.tscluster.stops-before': 'bank_it' } },
    { CapabilityAdd: ['CHOWN', 'sys_admin'] },
    { CapabilityAdd: ['ALL'] },
    { Privileges: { Seccomp: { Mode: 'unconfined' } } },
    { Privileges: { AppArmor: { Mode: 'disabled' } } },
    { Sysctls: { 'kernel.core_pattern': '' } },
    { Ulimits: [{ Name: 'rtprio', Soft: 99, Hard: 99 }] },
    { OomScoreAdj: -1000 },
    {
      task: {
        Resources: { Reservations: { GenericResources: [{ DiscreteResourceSpec: { Kind: 'gpu', Value: 1 } }] } },
      },
    },
    { task: { LogDriver: { Name: 'syslog' } } },
    attach('host'),
    mount('volume', 'bank_it', { VolumeOptions: { Labels: { 'tscluster.backup': 'false' } } }),
    mount('volume', 'bank_it', { VolumeOptions: { Labels: { 'tscluster.one-node': 'true' } } }),
    { ...mount('volume', 'bank_it'), ...label('one-node', 'true') },
    { task: { Placement: { Constraints: ['node.services!=BANK_it'] } } },
    mount('volume', 'shop_a', { VolumeOptions: { Labels: { 'tscluster.unknown': 'a' } } }),
    { Name: 'bank_new' },
    { Name: 'shop_a_b', labels: { [stackLabel]: 'shop_a' } },
    { labels: foreign },
    { Labels: foreign },
  ])('is only for full access: %j', async (changes) => {
    expect(await refuseSpec(changes)).toContain('Only full access may');
  });

  test.each([
    { ...mount('volume', 'shop_one'), ...label('one-node', 'true') },
    mount('bind', '/etc/localtime', { ReadOnly: true }),
    mount('volume', 'shop_a-{{.Task.Slot}}'),
    mount('volume', ''),
    mount('tmpfs', ''),
    mount('volume', '{{.Service.Name}}-{{.Task.Slot}}'),
    mount('volume', 'shop_a', { VolumeOptions: { Labels: { 'tscluster.backup': 'false' } } }),
    { task: { Placement: { Constraints: ['node.services==it'] } } },
    label('routes', 'shop.test:80,tls=off,compress=true,sticky=true,header=Cache-Control:no-store'),
    label('privileged', 'false'),
    { ...attach('shop_it', ['db']), Hostname: 'db' },
    {
      CapabilityDrop: ['ALL'],
      CapabilityAdd: ['chown', 'NET_RAW'],
      OomScoreAdj: 5,
      Privileges: { NoNewPrivileges: true },
    },
    { Name: 'pr-7_web', labels: { [stackLabel]: 'pr-7', 'tscluster.routes': '7.pr.test:80,tls=off' } },
  ])('is not seen in %j', acceptSpec);

  test.each([
    { Driver: 'macvlan', Options: { parent: 'eth0' } },
    { IPAM: { Config: [{ Subnet: '192.0.2.0/24' }] } },
    { Options: { 'com.docker.network.driver.overlay.vxlanid_list': '5000' } },
    { Name: 'bank_new' },
  ])('is refused in a network: %j', async (changes) => {
    const spec = { Name: 'shop_new', Labels: own, Driver: 'overlay', ...changes };
    await expect(guarded().transact((tx) => tx.create('network', { id: 'new', spec }))).rejects.toMatchObject(denied);
    expect((await world.ask(ci, 'POST /networks/create', spec)).status).toBe(403);
  });

  test('the guard refuses unknown options, and writes to all that is not its own', async () => {
    const draft = { id: 'new', spec: makeSpec({ Future: { Option: true } }) };
    await expect(guarded().transact((tx) => tx.create('service', draft))).rejects.toThrow('Future.Option=true');
    for (const table of tableNames)
      for (const object of [...view().list(table)].filter(({ spec }) => spec?.Name !== 'shop_it')) {
        const taken = { ...object, spec: { ...object.spec, Name: 'shop_taken', Labels: own } };
        await expect(guarded().transact((tx) => tx.update(table, taken))).rejects.toMatchObject(denied);
        await expect(guarded().transact((tx) => tx.remove(table, object.id))).rejects.toMatchObject(denied);
      }
    for (const [method, verdict] of Object.entries(methodVerdicts))
      if (verdict === 'never') await expect(callAsCi(method, {})).rejects.toMatchObject(denied);
  });

  test('no route changes a foreign stack, or shows its marks or a token', async () => {
    const { node } = world.api;
    node.logLines = [{ taskId: 'banktask', stream: 'stdout', time: '', text: mark }];
    node.images = { list: async () => [{ repository: mark, names: [`${mark}:1`], neededBy: ['bank_it'] }] };
    node.backups = { list: async () => [{ Volumes: [{ Name: 'bank_it', Node: mark }] }] };
    const { version } = view();
    const hidden = new RegExp(
      [mark, btoa(`me:${mark}`), 'worker-0', 'manager-0', 'PRIVATE KEY', 'did you mean bank'].join('|'),
    );
    const ids = ['bank', 'bank_it', 'bank_it.1', 'banktask', 'it', view().serviceByName('bank_it').id, selfId];
    const body = { ...makeSpec({ Name: 'bank_it', labels: foreign }), Data: 'YQ==', Cmd: ['ls'] };
    const narrowed = ['services', 'secrets', 'configs', 'volumes', 'prefixes'].map((key) => `${key}=${ids.join()}`);
    for (const path of ['services', 'volumes', 'tscluster/routes', 'tscluster/histories'])
      expect((await world.ask(ci, `GET /${path}?${narrowed.join('&')}`)).text, path).not.toMatch(hidden);
    for (const [route, right] of Object.entries(rights)) {
      const isAllowed = ['any', 'stack'].includes(right);
      const mine = /^GET(?!.*logs)/.test(route) ? ['shop_it', 'shoptask'] : [];
      for (const id of isAllowed && route.includes(':id') ? [...ids, ...mine] : ['shop_it']) {
        const asked = `${route.replace(':id', id).replace('images/*', 'images/app/json')}?stdout=1&status=1&verbose=1&all=1&version=1&to=1`;
        const { status, text } = await world.ask(ci, asked, route.startsWith('POST') ? body : undefined);
        expect(text, asked).not.toMatch(hidden);
        // No node answers here.
        const isUnanswered = mine.includes(id) && route.endsWith('/stats');
        expect(isAllowed ? status < 500 || isUnanswered : status === 403, `${asked}: ${text}`).toBe(true);
      }
    }
    expect([view().version, node.logQueries]).toEqual([version, []]);
    for (const path of ['services', 'tasks', 'secrets', 'configs', 'networks', 'volumes', 'tscluster/routes'])
      expect((await world.ask(admin, `GET /${path}`)).text).toContain(mark);
  });

  test('archives, copies, forwards, backups, moves, prunes, logins and events need more', () => {
    const pattern = /archive|forward|backup$|backups\/|move|prune|auth|events|swarm|tscluster\/access/;
    const found = Object.entries(rights).flatMap(([route, right]) => (pattern.test(route) ? right : []));
    expect(new Set(found)).toEqual(new Set(['read', 'full']));
  });

  test('it pushes only under its own names, and pulls nothing', async () => {
    const id = `sha256:${'b'.repeat(64)}`;
    const image = { id, platforms: [], totalBytes: 1 };
    const push = (repository, more = {}) =>
      callAsCi('image.record', { image, repository, names: [`${repository}:1`], nodeId: selfId, ...more });
    await push('shop/web');
    for (const name of ['nginx', 'shop', 'bank/web', 'shop.test/web'])
      await expect(push(name)).rejects.toThrow(`--allow-add image=${name}`);
    for (const more of [{ names: ['nginx:1'] }, { standsFor: { name: 'registry.test/a:1', digest: '' } }])
      await expect(push('shop/web', more)).rejects.toMatchObject(denied);
    await ok(admin, 'access update ci --allow-add image=tool');
    await push('tool');
    const putManifest = vi.fn(async () => ({ digest: id }));
    world.api.node.images = { putManifest, blobSize: async () => 1 };
    expect((await world.ask(ci, `GET /v2/shop/web/blobs/${id}`)).status).toBe(403);
    expect((await world.ask(ci, 'GET /v2/shop/web/manifests/1')).status).toBe(404);
    await world.ask(ci, 'PUT /v2/shop/web/manifests/1', {});
    expect(putManifest.mock.lastCall.slice(2)).toEqual(['access:ci', findAccess('ci').id]);
  });

  test('nodes are asked only about paths that it may bind, and delete only its volumes', async () => {
    const { node } = world.api;
    const send = vi.fn(() => expect.fail('the node does not answer'));
    node.openStream = async () => ({ send, close() {} });
    await world.ask(ci, 'POST /tscluster/plan/paths', { Paths: ['/root', '/srv', '/srv/a'] });
    expect(send.mock.lastCall[0]).toMatchObject({ paths: ['/srv'] });
    const asked = vi.spyOn(node.volumes, 'get');
    expect(await fails(ci, 'volume rm --force bank_it')).toContain('Only full access');
    expect(asked).not.toHaveBeenCalled();
    await ok(ci, 'volume rm --force shop_it');
  });

  test('a granted secret cannot be changed, guessed or tried as a repository', async () => {
    await ok(admin, 'access update ci --allow-add route-secret=bank_it');
    const { node } = world.api;
    const guess = async (text: string) => {
      const spec = { Name: 'bank_it', Labels: foreign, Data: btoa(text) };
      const route = `POST /secrets/bank_it/update?roll=1&version=${view().secretByName('bank_it').meta.version}`;
      return [await world.ask(ci, 'POST /tscluster/plan/check', { secrets: [spec] }), await world.ask(ci, route, spec)];
    };
    const wrong = await guess('me:wrong');
    expect(wrong).toMatchObject([{ status: 403 }, { status: 403 }]);
    expect(await guess(`me:${mark}`)).toEqual(wrong);
    await refuseSpec(bankSecret);
    const cluster = view().cluster();
    await node.store.transact((tx) =>
      tx.update('cluster', { ...cluster, spec: { ...cluster.spec, Labels: { 'tscluster.backup-to': 'bank_it' } } }),
    );
    node.backups = { prepare: vi.fn() };
    expect(await guess('RESTIC_REPOSITORY=/a')).toMatchObject([{ status: 403 }, { status: 403 }]);
    expect(node.backups.prepare).not.toHaveBeenCalled();
  });
});

describe('a limited access', () => {
  beforeEach(setUp);
  afterEach(tearDown);
  const deploy = 'stack deploy -d --resolve-image never';

  function answerAsNode(answer: (question) => object): void {
    world.api.node.openStream = async () => {
      const { left, right } = memoryDuplex(realClock);
      const node = new ByteStream(left);
      const serve = async () => {
        for await (const question of node.messages()) node.send(answer(question));
      };
      serve().catch(() => {}); // the manager closes the stream
      return new ByteStream(right);
    };
  }

  test('reads the requests that its services got, whoever has their host now', async () => {
    const [shop, bank] = ['shop_it', 'bank_it'].map((name) => view().serviceByName(name).id);
    const writeLine = ([target, path], at: number) =>
      `1.${at} last ${1_000 + at} 5 200 -- ${target} 192.0.2.1 shop.test {9,4,YW5u,{Bot#C2#9B|https://b.test/?key|id}} GET ${path}`;
    const foreign = Array.from({ length: 1_100 }, () => [`banktask:80/${bank}`, `/${mark}`]);
    const own = [
      [`shoptask:80/${shop}`, '/cart'],
      [`<NOSRV>/${shop}`, '/down'],
    ];
    const ring = [...own, ['<NOSRV>/-', `/${mark}`], ...foreign].map(writeLine).join('\n');
    answerAsNode(({ query }) => ({ kind: 'routeLog', log: logOf(ring, query) }));
    for (const line of ['route logs', 'route logs shop.test', 'route logs --tail all'])
      expect(await ok(ci, line)).toMatch(/^.*shop.test\/cart 200 5ms shop_it.*\n.*shop.test\/down 200 5ms -\n$/);
    const details = {
      Bytes: 9,
      TaskMs: 4,
      User: 'ann',
      UserAgent: 'Bot\x9b',
      Referrer: 'https://b.test/',
      RequestId: 'id',
    };
    for (const line of ['route logs --format json', 'route logs --format json --tail all']) {
      const json = await ok(ci, line);
      expect(json).not.toContain('\x9b');
      expect(
        json
          .trimEnd()
          .split('\n')
          .map((one) => JSON.parse(one)),
      ).toMatchObject([{ Path: '/cart', ...details }, { Path: '/down' }]);
    }
    expect((await world.ask(ci, `GET /tscluster/routes/logs?serviceIds=${bank}`)).text).not.toContain(mark);
    expect(
      await ok(await world.give('new', false, { Stacks: ['new'], Allow: ['domain=shop.test'] }), 'route logs'),
    ).toBe('');
    for (const who of [admin, await world.give('reader', true)]) expect(await ok(who, 'route logs')).toContain(mark);
  });

  test('reads the usage of its containers and services, and not that of others or of a host', async () => {
    const rates = (memoryBytes: number) => ({ ...noUsage, memoryBytes });
    const sample = { at: 1, cpuNs: 1, hostCpuNs: 1, hostCpus: 1, memoryBytes: 1, memoryLimitBytes: 9, processes: 1 };
    const idle = { inactiveFileBytes: 0, readBytes: 0, writtenBytes: 0, receivedBytes: 0, sentBytes: 0 };
    const sampled: string[] = [];
    answerAsNode(({ kind, taskIds, query }) => {
      if (kind === 'stats') {
        sampled.push(...taskIds);
        return { kind: 'usage', usages: Object.fromEntries(taskIds.map((id) => [id, { ...sample, ...idle }])) };
      }
      const history = query.history ? [rates(query.serviceId ? 111 : 777_777)] : [];
      const tasks = { shoptask: rates(111), banktask: rates(777_777) };
      return { kind: 'rates', usage: { host: rates(777_777), tasks, history } };
    });
    expect(await ok(ci, 'stats --no-stream --format {{.Name}}')).toMatch(/^shop_it\S+\n$/);
    expect((await world.ask(ci, 'GET /containers/shop_it/stats?stream=0&one-shot=1')).text).toContain('shop_it');
    expect((await world.ask(ci, 'GET /containers/bank_it/stats')).status).toBe(404);
    expect(new Set(sampled)).toEqual(new Set(['shoptask']));
    expect(await ok(ci, 'stats --no-stream --service --format {{.Name}}:{{.MemUsage}}')).toBe('shop_it:111B\n');
    expect(await fails(ci, 'stats --no-stream --node')).toContain('use --service');
    const read = async (who, query: string) => (await world.ask(who, `GET /tscluster/usage?history=1&${query}`)).text;
    for (const query of ['', `node=${selfId}`, 'service=bank_it', 'task=banktask']) {
      expect(await read(ci, query), query).not.toMatch(/:777777\b/);
      expect(await read(admin, query), query).toMatch(/:777777\b/);
    }
    expect(JSON.parse(await read(ci, 'service=shop_it')).history).toMatchObject([{ memoryBytes: 111 }]);
  });

  test('deploys, compares, rolls back and removes the product beside stacks/postgres', async () => {
    const images = (keys: string[]) =>
      JSON.stringify({ services: Object.fromEntries(keys.map((key) => [key, { image: 'app' }])) });
    write('postgres.json', images(['primary', 'pg', 'etcd', 'backup', 'archive']));
    await ok(admin, `${deploy} -c ${projectDir}/stacks/postgres/compose.yaml -c postgres.json postgres`);
    expect(await ok(admin, 'access create database --stack postgres')).not.toContain('WARNING');
    await ok(admin, 'access rm database');
    const product = new Product(undefined, { buildsIn: dir });
    product.usePostgresStack();
    product.compose.services.worker.volumes = ['./app:/conf:ro', '/etc/localtime:/etc/localtime:ro'];
    await product.release('v1');
    await followAdvice(await fails(ci, `${deploy} --build shop`));
    expect(findAccess('ci').limit.grants).toEqual(
      expect.arrayContaining(['network=postgres_clients', 'secret=postgres_db_password']),
    );
    for (const service of Object.values(product.compose.services)) service.image = 'app';
    product.save();
    await ok(ci, `${deploy} shop`);
    // No migration runs here, so a deploy would ask again for the services that wait for it.
    const diff = JSON.parse((await cli(ci, 'stack diff --format json --resolve-image never shop')).stdout);
    const changed = diff.filter(({ Action }) => Action !== 'unchanged');
    expect(changed.map(({ Changes = [], Note }) => [Changes, /wait/.test(Note)])).toEqual(
      changed.map(() => [[], true]),
    );
    expect(diff.length).toBeGreaterThan(changed.length);
    write('api_key.txt', 'second');
    await ok(ci, `${deploy} shop`);
    await ok(ci, 'stack rollback -d --to 1 shop');
    expect(await ok(ci, 'stack history --format {{.By}} shop')).toContain('access:ci');
    await fails(ci, 'stack history postgres');
    await fails(ci, 'stack rollback -d --to 1 postgres');
    expect(await ok(ci, 'service history shop_web')).toContain('access:ci');
    expect(await ok(ci, 'stack ls --format {{.Name}}')).toMatch(/^shop\n/);
    await ok(ci, 'stack rm shop');
    expect(await ok(ci, 'service ls -q')).toBe('');
  });

  test('hears of every refusal before the build, with its line', async () => {
    write(
      'compose.yaml',
      'services:\n  web:\n    build: .\n    image: nginx\n    privileged: true\n    ports: ["81:80"]\n',
    );
    const said = await fails(ci, 'stack deploy --build shop');
    expect(said).toMatch(/compose.yaml:4: .* tscluster access update ci --allow-add image=nginx$/m);
    expect(said).toMatch(/compose.yaml:5: .* Only full access may$/m);
    expect(said).toMatch(/compose.yaml:6: .* --allow-add port=81$/m);
    expect(await fails(ci, 'stack deploy --build other')).toMatch(/compose.yaml:\d: .* --stack-add other$/m);
  });

  test('hears at once of the grant for a hostname that the deploy adds', async () => {
    const queue = { image: 'rabbitmq', volumes: ['queue:/var/lib/rabbitmq'] };
    const networks = { default: { name: 'bank_it', external: true } };
    write('compose.yaml', JSON.stringify({ services: { queue }, networks, volumes: { queue: {} } }));
    const said = await fails(ci, `${deploy} shop`);
    expect(said).toMatch(/compose.yaml:1: .* --allow-add hostname=queue$/m);
    await followAdvice(said);
    await ok(ci, `${deploy} shop`);
  });

  test('takes over no digest that another stack pulls or has pushed', async () => {
    const id = `sha256:${'c'.repeat(64)}`;
    await world.api.service(makeSpec({ Name: 'bank_new', labels: foreign, Image: `app@${id}` }));
    await world.api.service(makeSpec({ Image: `app@${id}` }));
    const push = { image: { id, platforms: [], totalBytes: 1 }, repository: 'shop/web', names: [], nodeId: selfId };
    await expect(callAsCi('image.record', push)).rejects.toThrow('which another stack pulls');
    await world.api.node.manager().call('image.record', { ...push, repository: 'bank/web' });
    await callAsCi('image.record', { ...push, names: ['shop/web:1'] });
    expect(view().get('image', id)).toMatchObject({ repository: 'bank/web', names: ['shop/web:1'] });
  });

  test("its maker hears of others' sites that it covers, and of grants that another access owns", async () => {
    const said = await ok(admin, 'access update ci --allow-add domain=*.test --allow-add secret=bank_it');
    expect(said).toContain(`may take paths of ${mark}.test, which bank_it serves`);
    for (const line of ['create bank --stack bank', 'update ci --allow-add port=1'])
      expect(await ok(admin, `access ${line}`)).toContain('"ci" cannot use secret=bank_it without closing');
    expect(await ok(admin, 'access update bank --stack-add shop --stack-add pr-*')).not.toContain('cannot use');
    expect((await update(ci, bankSecret)).status).toBe(200);
    write('data', 'x');
    await ok(
      ci,
      `secret create ${/--label \S+=shop/.exec(await fails(ci, 'secret create shop_key data'))} shop_key data`,
    );
  });

  test('adds no alias on a shared network, and loses none', async () => {
    await ok(admin, 'access update ci --allow-add network=bank_it');
    const listAliases = () => serviceRecord(view().serviceByName('shop_it')).networks[0].aliases;
    await update(admin, attach('bank_it', ['old']));
    expect((await update(ci, attach('bank_it', ['old', 'db']))).status).toBe(200);
    await update(ci, attach('bank_it', ['old', 'db', 'more']));
    expect(listAliases()).toEqual(['old']);
    await update(admin, attach('bank_it', ['old', 'db', 'given']));
    await update(ci, {});
    await ok(ci, 'service rollback -d shop_it');
    expect(listAliases()).toEqual(['old', 'given']);
    const networks = { default: { name: 'bank_it', external: true } };
    write('compose.yaml', JSON.stringify({ services: { new: { image: 'app' } }, networks }));
    expect(await ok(ci, `${deploy} shop`)).toContain('the name "new" leads to shop_new only within its stack');
    expect(serviceRecord(view().serviceByName('shop_new'))).toMatchObject({
      stack: 'shop',
      networks: [{ aliases: [], privateAliases: ['new'] }],
    });
  });

  test('gives a one-off the names of its stack', async () => {
    await ok(admin, 'access update ci --allow-add network=bank_it');
    await update(ci, attach('bank_it', ['it']));
    expect((await world.ask(ci, 'POST /tscluster/services/shop_it/one-off', {})).status).toBe(201);
    const oneOff = [...view().list('service')].find(({ spec }) => originOf(spec.Labels));
    expect(serviceRecord(oneOff)).toMatchObject({ stack: 'shop', networks: [{ aliases: [] }] });
  });

  test('is suspended by a service or a task beyond its grants, and cannot roll back to one', async () => {
    const { node } = world.api;
    const exec = (task: string, more = {}) => world.ask(ci, `POST /containers/${task}/exec`, { Cmd: ['ls'], ...more });
    expect((await exec('shoptask', { Privileged: true })).status).toBe(403);
    expect(await update(admin, mount('bind', '/'))).toMatchObject({
      status: 200,
      text: expect.stringMatching(/ci.{2} can change nothing/),
    });
    expect(await ok(admin, 'access create next --stack shop')).toContain('access update next --allow-add bind=/\n');
    write('data', 'x');
    for (const line of ['service restart -d shop_it', 'secret update shop_it data', 'volume rm --force shop_it'])
      expect(await fails(ci, line)).toContain('while service shop_it has bind=/');
    expect((await world.ask(ci, 'POST /tscluster/services/shop_it/one-off', {})).status).toBe(403);
    const { id, specVersion } = view().serviceByName('shop_it');
    await node.addTask('oldtask', id, { slot: 2, specVersion });
    await update(admin, label('leave-volume', '/'));
    expect((await exec('oldtask')).text).toContain('may not use bind=/');
    expect((await exec('shoptask')).text).toContain('while a task of shop_it has bind=/');
    await node.store.transact((tx) => tx.remove('task', 'oldtask'));
    expect(await fails(ci, 'service rollback -d shop_it')).toContain('may not use bind=/');
    await ok(ci, 'service update -d --update-failure-action rollback --env-add A=1 shop_it');
    expect((await world.ask(ci, 'POST /tscluster/services/shop_it/one-off', { User: '7', Env: ['A=2'] })).status).toBe(
      201,
    );
  });

  test('is suspended by what uses its stacks from outside, of which full access is told', async () => {
    for (const flags of [
      'out shop/web',
      'out --secret shop_it a',
      'out --config shop_it a',
      'out --mount src=shop_a,dst=/a a',
      'shop_api_web a',
    ]) {
      expect(await ok(admin, `service create -d --no-resolve-image --name ${flags}`)).toContain(
        'access "ci" can change nothing',
      );
      expect(await fails(ci, 'service restart -d shop_it')).toContain('outside its stacks');
      if (/^shop_|shop\//.test(flags))
        expect(await fails(admin, 'access create next --stack shop')).toContain('would cover it');
      await ok(admin, `service rm ${flags.split(' ')[0]}`);
    }
    await ok(admin, 'access create bank --stack bank');
    expect((await update(ci, { Image: 'bank/web' })).text).toContain('that would suspend access');
    expect(await ok(admin, 'update --notify shop_it')).toContain('access "ci" can change nothing');
    expect(await fails(ci, 'service restart -d shop_it')).toContain('the setting --notify');
  });

  test('gets only what can be granted, and is listed with it', async () => {
    for (const grant of [
      'network=host',
      'tscluster.privileged=true',
      'bind=/srv/*',
      'bind=srv',
      'port=',
      'port=99999',
      'domain=..',
      'image=docker.io/library/nginx',
      'secret',
    ])
      for (const line of ['create next --stack shop --allow', 'update ci --allow-add'])
        expect(await fails(admin, `access ${line} ${grant}`)).toContain('cannot be granted');
    for (const flags of ['--stack *', '--stack a_b', '--stack a--b', '--allow port=1', '--stack a --read-only'])
      await fails(admin, `access create next ${flags}`);
    for (const words of ['ci', 'admin --stack-add a', 'ci --allow-rm port=1', 'ci --stack-rm shop --stack-rm pr-*'])
      await fails(admin, `access update ${words}`);
    expect(await ok(admin, 'access ls')).toMatch(/^ci +limited .* socket@host-1 +shop,pr-\* +domain=shop.test,/m);
  });

  test('loses its connections when it is narrowed or removed, and its name gives nothing', async () => {
    const { id } = findAccess('ci');
    world.api.node.followsForEver = true;
    for (const line of ['access update ci --allow-rm port=1', 'access rm ci']) {
      const logs = (await world.open(ci, 'GET /services/shop_it/logs?stdout=1&follow=1')).resume();
      const broken = once(logs, 'error');
      await ok(admin, 'access update ci --allow-add port=1');
      expect(logs.destroyed).toBe(false);
      await ok(admin, line);
      await broken;
    }
    await world.give('ci', false);
    const late = world.api.node.manager().call('service.remove', { id: 'shop_it', by: 'access:ci', limitedTo: id });
    await expect(late).rejects.toMatchObject({ kind: 'unauthenticated' });
  });

  test('access rm names all descendants, also past a removed one, and those of an unknown maker', async () => {
    const create = (name: string, by?: string) =>
      world.api.node
        .manager()
        .call('access.create', { name, by, readOnly: false, csrPem: createRequest(generateKey()) });
    await ok(admin, 'access create leaked');
    await create('child', 'access:leaked');
    await create('grandchild', 'access:child');
    await create('early');
    await world.api.delete('/tscluster/access/child');
    await create('last', 'access:grandchild');
    expect(await ok(admin, 'access rm leaked')).toMatch(
      /descend from leaked.* rm grandchild last\n.*unknown.* rm early\n$/,
    );
    await expect(create('late', 'access:leaked')).rejects.toMatchObject({ kind: 'unauthenticated' });
    expect(await ok(admin, 'access rm ci')).toBe('ci\n');
  });
});

describe('a write that waits', () => {
  beforeEach(setUp);
  afterEach(tearDown);
  const afterMigration = label('depends-on', 'shop_migrate=service_completed_successfully');
  const read = () => view().serviceByName('shop_it');

  async function queue(who, changes: object): Promise<void> {
    await world.api.service({ ...makeSpec({ Name: 'shop_migrate' }), Mode: { ReplicatedJob: {} } });
    expect((await update(who, { Image: 'app:2', ...afterMigration, ...changes })).status).toBe(200);
    expect([read().spec, read().next.spec].map(imageIn)).toEqual(['app', 'app:2']);
  }

  /** Lets the migration succeed, and runs the leader's loop until it has decided. */
  async function takeTurn(): Promise<void> {
    const { node } = world.api;
    const status = { state: TaskState.complete, timestamp: 0, message: '', err: '' };
    const { id, spec } = view().serviceByName('shop_migrate');
    await node.addTask('run', id, { status, spec: spec.TaskTemplate, slot: 0, jobIteration: 0 });
    const loop = createTurnsLoop({ store: node.store, clock: realClock, log: silentLog });
    loop.start();
    await vi.waitUntil(() => !isWaiting(read()), 30_000);
    await loop.stop();
  }

  test.each([
    ['a bind', mount('bind', '/'), 'bind=/'],
    ["another stack's secret", bankSecret, 'secret=bank_it'],
    ["another stack's label", { labels: foreign }, 'shop_it'],
  ])('cannot have %s', async (_, changes, need) => {
    const next = { spec: makeSpec({ Name: 'shop_it', ...changes }), records: {}, at: 0, after: [] };
    const stored = guarded().transact((tx) => tx.update('service', { ...read(), next }));
    await expect(stored).rejects.toMatchObject({ ...denied, message: expect.stringContaining(need) });
  });

  test('is made at its turn', async () => {
    await queue(ci, mount('bind', '/srv', { ReadOnly: true }));
    await takeTurn();
    expect([imageIn(read().spec), read().next]).toEqual(['app:2', undefined]);
  });

  test.each([
    ['access rm ci', 'removed'],
    ['access update ci --allow-rm bind=/srv:ro', 'bind=/srv:ro'],
    ['access update ci --stack-rm shop', 'shop'],
  ])('is dropped after "%s"', async (line, why) => {
    await queue(ci, mount('bind', '/srv', { ReadOnly: true }));
    await ok(admin, line);
    await takeTurn();
    expect([imageIn(read().spec), read().next.failure.text]).toEqual(['app', expect.stringContaining(why)]);
  });

  test('gains no alias on a shared network at its turn', async () => {
    await ok(admin, 'access update ci --allow-add network=bank_it');
    await queue(ci, attach('bank_it', ['db']));
    await takeTurn();
    expect([imageIn(read().spec), listAliases(read(), 'networkid')]).toEqual(['app:2', []]);
  });

  test('with more rights suspends the access, until it is dropped', async () => {
    await queue(admin, mount('bind', '/'));
    write('data', 'x');
    expect(await fails(ci, 'secret update shop_it data')).toContain('while the waiting update of shop_it has bind=/');
    const next = { ...read().next, failure: { text: 'it has failed', at: 0 } };
    await world.api.node.store.transact((tx) => tx.update('service', { ...read(), next }));
    await ok(ci, 'service restart -d shop_it');
  });

  test('for a hidden stack is not said to have failed', async () => {
    await world.api.service({ ...makeSpec({ Name: 'bank_migrate', labels: foreign }), Mode: { ReplicatedJob: {} } });
    await update(admin, { Image: 'app:2', ...label('depends-on', 'bank_migrate=service_completed_successfully') });
    expect(await ok(ci, 'service ls')).toContain('shop_it waits: service bank_migrate has to complete first');
  });
});

describe('the advice to a limited access', () => {
  beforeEach(setUp);
  afterEach(tearDown);
  const deploy = 'stack deploy -d --resolve-image never';
  const compose = (web: object, more = {}) =>
    write('compose.yaml', JSON.stringify({ services: { web: { image: 'app', ...web } }, ...more }));
  const addToBank = (changes: object) => world.api.service(makeSpec({ Name: 'bank_new', labels: foreign, ...changes }));
  const record = (digit: string, repository: string) => ({
    image: { id: `sha256:${digit.repeat(64)}`, platforms: [], totalBytes: 1 },
    repository,
    names: [`${repository}:latest`],
    nodeId: selfId,
  });

  test('says that a bind gives root, and not that its path is on no node', async () => {
    const { node } = world.api;
    node.openStream = async () => ({
      send() {},
      close() {},
      async *messages() {
        yield { kind: 'paths', found: [] };
      },
    });
    compose({ volumes: ['/srv:/srv:ro', '/:/host:ro'] });
    const said = await fails(ci, `${deploy} shop`);
    expect(said).toContain('it could become root on every node through /, even with ":ro"');
    expect(said.match(/\S+ is on no node/g)).toEqual(['/srv is on no node']);
    for (const line of [
      /tscluster access update .*/.exec(said)[0],
      'access create next --stack a --allow bind=/etc',
      'access ls',
    ])
      expect(await ok(admin, line)).toContain('can become root on every node');
    await ok(ci, `${deploy} shop`);
    expect(await ok(admin, 'access update ci --allow-add bind=/usr/share:ro')).toBe('ci\n');
    for (const path of [
      '/var/run/docker.sock:ro',
      '/run/tscluster:ro',
      '/srv/../etc:ro',
      '/var/lib:ro',
      '/home:ro',
      '/usr/bin',
    ])
      expect(givesRoot(`bind=${path}`), path).toBe(true);
    for (const path of ['/srv', '/etc/ssl/certs:ro', '/var/log:ro', '/home/me/media', '/running'])
      expect(givesRoot(`bind=${path}`), path).toBe(false);
  });

  test('says what is of another stack, in the refusal and with the grant', async () => {
    for (const changes of [bankSecret, bankConfig, attach('bank_it'), mount('volume', 'bank_it')]) {
      const { message } = JSON.parse((await update(ci, changes)).text);
      expect(message).toContain('bank_it of another stack');
      expect(await ok(admin, /tscluster access update .*/.exec(message)[0])).toContain('bank_it of another stack');
    }
  });

  test('offers no grant for what another access owns, or another stack occupies', async () => {
    await addToBank({ Ports: [{ TargetPort: 1, PublishedPort: 81 }] });
    await ok(admin, 'access create bank --stack bank');
    const routes = (host: string) => ({ 'x-routes': [{ host, port: 80, tls: 'internal' }] });
    compose(
      { build: '.', image: 'bank/app', ports: ['81:80'], secrets: ['bank_it'], ...routes(`${mark}.test`) },
      { secrets: { bank_it: { external: true } } },
    );
    const said = await fails(ci, `${deploy} --build pr-1`);
    expect(said).not.toContain('access update');
    for (const advice of ['leave "image" out', 'Choose another port', 'Choose another host', 'one of its own'])
      expect(said).toContain(advice);
    await expect(callAsCi('image.record', record('a', 'bank/app'))).rejects.toThrow('an image of its own');
    await callAsCi('image.record', record('a', 'pr-1/web'));
    write('data', 'x');
    compose(
      { image: 'pr-1/web', ports: ['82:80'], secrets: ['key'], ...routes('1.pr.test') },
      { secrets: { key: { file: 'data' } } },
    );
    await followAdvice(await fails(ci, `${deploy} pr-1`));
    await ok(ci, `${deploy} pr-1`);
    expect(await ok(admin, 'access update ci --allow-add image=bank/app')).toContain('belongs to access "bank"');
  });

  test('offers a stack only if it could then deploy it', async () => {
    compose({});
    expect(await fails(ci, `${deploy} bank`)).toMatch(/Use one of its own stacks \(shop, pr-\*\), or another access$/m);
    for (const stack of ['pr-JIRA-12', 'pr-dependabot-npm-and-yarn-lodash', 'pr-1_a'])
      expect(await fails(ci, `${deploy} ${stack}`)).toMatch(/^.*services.web: .* up to 27 lower-case .*\n$/);
    await ok(ci, `${deploy} pr-jira-12`);
    const said = await fails(ci, `${deploy} other`);
    expect(said).toContain('all of the stack other, with its secrets and data');
    await followAdvice(said);
    await ok(ci, `${deploy} other`);
  });

  test('is to end the use by another stack, until which it is listed as suspended', async () => {
    await addToBank(mount('volume', 'shop_it', { ReadOnly: true }));
    const said = await fails(ci, 'service restart -d shop_it');
    expect(said).toContain('uses the volume shop_it. To lift the suspension, end that use');
    expect(said).not.toContain('access update');
    expect(await ok(admin, 'access ls')).toMatch(/^ci +limited +suspended .*uses the volume shop_it/ms);
    expect(await ok(admin, 'access ls --format {{.State}}')).toBe('valid\nvalid\n');
    await ok(admin, 'service update -d --mount-rm /m bank_new');
    await ok(ci, 'service restart -d shop_it');
    expect(await ok(admin, 'access ls')).not.toContain('suspended');
  });

  test('leads on from a network or config with a name of its own, and from a subnet', async () => {
    const name = (prefix: string, more = {}) =>
      compose(
        { configs: ['c'] },
        {
          networks: { default: { name: `${prefix}net`, ...more } },
          configs: { c: { name: `${prefix}v2`, ...(more.external ? more : { file: 'data' }) } },
        },
      );
    write('data', 'x');
    name('own-');
    expect(
      (await fails(ci, `${deploy} pr-1`)).match(/Begin the name with pr-1_, or make the \w+ external/g),
    ).toHaveLength(2);
    await ok(admin, `${deploy} pr-1`);
    await followAdvice(await fails(ci, `${deploy} pr-1`));
    await ok(ci, `${deploy} pr-1`);
    write('data', 'y');
    expect(await fails(ci, `${deploy} pr-1`)).toContain('Begin the name with pr-1_');
    name('own-', { external: true });
    await ok(ci, `${deploy} pr-1`);
    name('pr-1_');
    await ok(ci, `${deploy} pr-1`);
    name('pr-2_', { ipam: { config: [{ subnet: '192.0.2.0/24' }] } });
    expect(await fails(ci, `${deploy} pr-2`)).toContain('Only full access may');
    await ok(admin, `${deploy} pr-2`);
    await ok(ci, `${deploy} pr-2`);
  });

  test('shows nothing of a hidden service that has one of its names', async () => {
    await ok(admin, 'access update ci --allow-add network=bank_it');
    await addToBank({ ...attach('bank_it', ['web', mark]), Env: [`A=${mark}`] });
    compose({ networks: ['default', 'bank_it'] }, { networks: { bank_it: { external: true } } });
    expect(await ok(ci, `${deploy} pr-1`)).not.toMatch(new RegExp(`bank_new|${mark}`));
    expect((await world.ask(ci, 'POST /tscluster/plan/check', {})).text).not.toContain(mark);
  });

  test('lists its backups, and calls nothing unused that a hidden stack uses', async () => {
    const Volumes = ['shop_it', 'bank_it'].map((Name) => ({ Name, Node: 'n', Size: 1 }));
    world.api.node.backups = {
      list: async () => [{ ID: 'b1', CreatedAt: new Date().toISOString(), Size: 2, Volumes }],
    };
    expect(await ok(ci, 'backups ls')).toMatch(/in the newest backup: shop_it\n.*restore.* with full access/s);
    await addToBank(mount('volume', 'bank_it'));
    await ok(admin, 'access update ci --allow-add network=bank_it --allow-add volume=bank_it');
    for (const noun of ['network', 'volume'])
      expect(await ok(ci, `${noun} ls --filter dangling=true`)).not.toContain('bank_it');
  });

  test.each([{ neededBy: ['bank_it'] }, { builtFor: 'bank' }])(
    'is stopped by the build of a hidden stack, with %j, and does not learn its name',
    async (owner) => {
      await ok(admin, 'access update ci --allow-add image=tool');
      const push = async (digit: string, more: object) => {
        const pushed = record(digit, 'tool');
        await callAsCi('image.record', pushed);
        const row = { ...pushed, digest: pushed.image.id, origin: 'pushed', neededBy: [], ...more };
        world.api.node.images = { list: async () => [row] };
      };
      compose({ build: '.', image: 'tool' });
      await push('a', owner);
      await ok(ci, 'stack deploy -d pr-1');
      await push('b', owner);
      const { code, stderr } = await cli(ci, 'stack deploy -d pr-1');
      expect([code, stderr]).toEqual([1, expect.stringContaining('for another stack')]);
      expect(stderr).not.toContain('bank');
    },
  );

  test('lists its own pushed images, and no others', async () => {
    const rows = ['pr-1/web', 'bank/web'].map((repository, at) => ({
      repository,
      names: [`${repository}:c${at}`],
      digest: `sha256:${String(at).repeat(64)}`,
      origin: 'pushed',
      storedAt: 0,
      sizeBytes: 1,
      holders: [],
      managers: 1,
      neededBy: [],
    }));
    world.api.node.images = { list: async () => rows };
    expect((await ok(ci, 'image ls --format {{.Repository}}:{{.Tag}}')).trim()).toBe('pr-1/web:c0');
  });

  test('lets it remove the image names that it owns, unless they are needed', async () => {
    for (const [digit, name] of [
      ['a', 'pr-1/web'],
      ['b', 'bank/web'],
      ['b', 'pr-2/web'],
      ['c', 'pr-3/web'],
    ])
      await world.api.node.manager().call('image.record', record(digit, name));
    await addToBank({ Image: `app@${record('c', '').image.id}` });
    compose({ image: 'pr-1/web' });
    await ok(ci, `${deploy} pr-1`);
    expect(await fails(ci, 'image rm pr-1/web')).toContain('in use by service pr-1_web');
    for (const name of ['bank/web', 'bbbb', `pr-1/web@${record('b', '').image.id}`])
      expect(await fails(ci, `image rm ${name}`)).toContain('only by a name that begins with one of its stacks');
    await expect(guarded().transact((tx) => tx.remove('image', record('b', '').image.id))).rejects.toMatchObject(
      denied,
    );
    await ok(ci, 'stack rm pr-1');
    await ok(ci, 'image rm pr-1/web pr-2/web pr-3/web');
    expect(Array.from(view().list('image'), ({ names }) => names)).toEqual([['bank/web:latest'], []]);
  });

  test("removes its stack's images with the stack, and none of another stack", async () => {
    for (const [digit, name] of [
      ['a', 'pr-1/web'],
      ['b', 'bank/web'],
      ['b', 'pr-1/api'],
      ['c', 'bank/old'],
    ])
      await world.api.node.manager().call('image.record', record(digit, name));
    expect(await fails(ci, 'stack rm --volumes bank')).toContain('Nothing found in stack: bank');
    await ok(ci, 'stack rm --volumes pr-1');
    expect(Array.from(view().list('image'), ({ names }) => names)).toEqual([['bank/web:latest'], ['bank/old:latest']]);
  });

  test.each(['secret', 'config'])("refuses a deploy whose rollback would change another stack's %s", async (kind) => {
    await ok(admin, `access update ci --allow-add ${kind}=bank_it`);
    write('data', 'me:new');
    for (const name of ['bank_it', 'shop_it']) await ok(admin, `${kind} update -d ${name} data`);
    const step = async (who, number: number, Before: string, name: string) => {
      const text = JSON.stringify({
        Number: number,
        RouteSecrets: [{ Before, After: view()[`${kind}ByName`](name).id }],
      });
      const query = `version=${view().serviceByName('shop_it').meta.version}&step=${encodeURIComponent(text)}`;
      return (await world.ask(who, `POST /services/shop_it/update?${query}`, makeSpec({ Name: 'shop_it' }))).status;
    };
    for (const before of [`${kind}id`, `${kind}i`]) expect(await step(ci, 1, before, 'bank_it')).toBe(403);
    expect(await step(ci, 1, `own${kind}`, 'shop_it')).toBe(200);
    expect(await step(admin, 2, `${kind}id`, 'bank_it')).toBe(200);
    await ok(ci, 'service scale -d shop_it=2');
    expect(await step(ci, 3, `${kind}id`, 'bank_it')).toBe(403);
    const restore = (id: string, name: string) =>
      callAsCi(`${kind}.restore`, { id, replaces: view()[`${kind}ByName`](name).id });
    await expect(restore(`${kind}id`, 'bank_it')).rejects.toMatchObject(denied);
    await restore(`own${kind}`, 'shop_it');
  });

  test("refuses a new access that would own another stack's folder, but not one whose folder is borrowed", async () => {
    const volume = 'my-tools.data.3a6eb079';
    await addToBank(mount('volume', volume));
    await ok(admin, 'access create earlier --stack my-tools');
    await addToBank({ Name: 'my_tools_web', labels: { [stackLabel]: 'my_tools' }, ...mount('volume', volume) });
    for (const line of ['create next --stack my-*', 'update ci --stack-add my-tools'])
      expect(await fails(admin, `access ${line}`)).toContain(`the volume ${volume} of service my_tools_web`);
    await ok(admin, 'access update earlier --allow-add port=1');
    await ok(admin, 'service rm my_tools_web');
    await world.api.node.addNode('other', { claims: [{ volume, state: 'bound', slots: ['my_tools_web.1'] }] });
    expect(await fails(admin, 'access create next --stack my-*')).toContain('which the stack my_tools has left');
  });

  test("its template of a volume's name blocks the removal of no other service's volume", async () => {
    for (const source of ['{{.Service.Name}}', '{{.Service.Name}}_data', '{{.Service.Name}}{{.Task.Slot}}_data']) {
      expect((await update(ci, mount('volume', source))).status).toBe(200);
      const used = source.replace('{{.Service.Name}}', 'shop_it').replace('{{.Task.Slot}}', '7');
      expect(await fails(admin, `volume rm --force ${used}`)).toContain('volume is in use - [shop_it]');
      await ok(admin, 'volume create bank_old_data');
      await ok(admin, 'volume rm --force bank_old_data');
    }
  });

  test('says that it has expired or is of another root, and how to get one with the same limits', async () => {
    const { limit } = findAccess('ci');
    await ok(admin, /tscluster access create .*/.exec(await fails(admin, 'access create ci'))[0]);
    expect(findAccess('ci.2').limit).toEqual(limit);
    expect(await ok(admin, 'access create all')).toContain('full access to this cluster, and so is root on every node');
    const request = { csrPem: createRequest(ci.keyPem), clusterId: 'cluster', nodeId: selfId, role: 'worker' };
    const certPem = issueNodeCertificate(world.root, { ...request, now: Date.now() - 60_000, lifeMs: 1_000 });
    const caPem = createAuthority(Date.now()).certPem;
    for (const host of [undefined, `tcp://127.0.0.1:${world.port},tcp://127.0.0.1:${world.port}/second`]) {
      expect(await fails({ ...ci, host, certPem }, 'service ls')).toMatch(/expired on \d{4}-.*access ls"[^\n]*\n$/s);
      expect(await fails({ ...ci, host, caPem }, 'service ls')).toMatch(/ca --rotate.*access ls"[^\n]*\n$/s);
    }
    await world.api.node.store.transact((tx) => tx.update('access', { ...findAccess('ci'), expiresAt: 0 }));
    for (const line of (await ok(admin, 'access ls')).match(/tscluster access .*/g)) await ok(admin, line);
    expect(findAccess('ci').limit).toEqual(limit);
    expect(await ok(admin, 'access ls')).not.toContain('expired');
  });
});

test('the instances of the API are bounded, and only one without connections gives way', () => {
  const apis = new LimitedApis(() => ({ close: vi.fn(async () => {}) }));
  const connected = new Set(Array.from({ length: limitedApisMax }, (_, at) => String(at)));
  const open = [...connected].map((id) => apis.open(id, connected));
  expect(apis.open('more', connected)).toBeUndefined();
  connected.delete('3');
  expect(apis.open('more', connected)).toBeDefined();
  expect(open.filter(({ close }) => close.mock.calls.length > 0)).toEqual([open[3]]);
});

describe('the tasks of a service', () => {
  beforeEach(setUp);
  afterEach(tearDown);

  test("get the note of their own service's removal, and no other change", async () => {
    const change = (id: string, fields: object) =>
      guarded().transact((tx) => tx.update('task', { ...tx.get('task', id), ...fields }));
    const note = { removedService: { Labels: {}, Mode: {} } };
    await change('shoptask', note);
    expect(view().get('task', 'shoptask')).toMatchObject(note);
    await expect(change('banktask', note)).rejects.toMatchObject(denied);
    await expect(change('shoptask', { ...note, slot: 2 })).rejects.toMatchObject(denied);
    await expect(guarded().transact((tx) => tx.remove('task', 'shoptask'))).rejects.toMatchObject(denied);
  });
});
