import { expect, test } from 'vitest';
import type { ServiceRecord } from '../../../model/networks/network.ts';
import { KnownState } from '../known-state.ts';
import { recordReaders } from '../readers.ts';
import { changesBetween, Deriver, noRecords } from './records.ts';
import { desired, endpoint, network, sandbox, service } from './testing/state.ts';
import { Zone } from './zone.ts';

interface Options {
  readonly aliases?: readonly string[];
  readonly hostname?: string;
  /** A limited access has deployed it, so its aliases on `shared` are private. */
  readonly isLimited?: boolean;
  readonly isStopped?: boolean;
  readonly record?: Partial<ServiceRecord>;
}

/** Services by `STACK_KEY NETWORK…`, each with one task. */
type Services = Readonly<Record<string, Options>>;

function describeNode(services: Services) {
  const owners = new Map<string, string>();
  const give = (owner: string) => {
    const address = `10.0.0.${owners.size + 1}`;
    owners.set(address, owner);
    return [`${address}/24`];
  };
  const all = Object.entries(services).map(([line, options], at) => {
    const [name, ...on] = line.split(' ');
    const [stack, key] = name.split('_');
    const aliases = [key, ...(options.aliases ?? [])];
    const networks = on.map((networkId) => ({
      networkId,
      addresses: give(name),
      ...(options.isLimited && networkId === 'shared' ? { aliases: [], privateAliases: aliases } : { aliases }),
    }));
    const addresses = Object.fromEntries(on.map((id) => [id, give(`${name}.1`)]));
    const task = endpoint(`${name}.1`, name, addresses, { names: [`${name}.1`, options.hostname ?? `id${at}`] });
    return {
      record: recordReaders.services({ ...service(name, {}), stack, networks, ...options.record }),
      tasks: options.isStopped ? [] : [task],
      box: sandbox(task.taskId, `172.28.1.${at}`, on),
    };
  });
  const parts = {
    gatewaySubnet: '172.28.1.0/24',
    networks: ['shared', 'own'].map((id) => network(id, [], { name: id })),
    services: all.map(({ record }) => record),
    endpoints: all.flatMap(({ tasks }) => tasks),
    sandboxes: all.map(({ box }) => box),
  };
  return { parts, owners };
}

function makeNode(services: Services) {
  const { parts, owners } = describeNode(services);
  const [zone, deriver] = [new Zone(), new Deriver()];
  let sent = noRecords;
  const keep = (isKept: (record: ServiceRecord) => boolean) => {
    const records = deriver.records(desired({ ...parts, services: parts.services.filter(isKept) }));
    zone.apply(changesBetween(sent, records));
    sent = records;
  };
  keep(() => true);
  const findAsker = (from: string) => zone.asker(parts.sandboxes.find(({ taskId }) => taskId === `${from}.1`).gateway);
  return {
    remove: (name: string) => keep(({ id }) => id !== name),
    isPublic: (from: string, name: string) => zone.isPublicName(findAsker(from), name),
    ask: (from: string, name: string) =>
      zone
        .addresses(findAsker(from), name)
        ?.v4.map((address) => owners.get(address))
        .toSorted(),
  };
}

const production: Services = { 'shop_api shared': { aliases: ['backend'] }, 'shop_web shared': {} };

test.each([
  ['shared own', 'shared own', false],
  ['own shared', 'own shared', false],
  ['own', 'shared own', false],
  ['shared', 'shared', false],
  ['shared own', 'shared own', true],
  ['shared', 'shared', true],
])("a name means the stack's own service on %s, asked from %s (limited: %s)", (api, web, isLimited) => {
  const { ask } = makeNode({
    ...production,
    [`test_api ${api}`]: { aliases: ['Backend'], isLimited },
    [`test_web ${web}`]: { isLimited },
  });
  for (const stack of ['shop', 'test']) {
    for (const name of ['api', 'API.', 'backend']) expect(ask(`${stack}_web`, name)).toEqual([`${stack}_api`]);
    for (const name of ['tasks.api', 'tasks.backend']) expect(ask(`${stack}_web`, name)).toEqual([`${stack}_api.1`]);
  }
  expect(ask('test_web', 'shop_api')).toEqual(['shop_api']);
  expect(ask('test_web', 'api.shared')).toEqual([api === 'own' ? 'shop_api' : 'test_api']);
});

test.each([
  ['vip', ['test_api']],
  ['dnsrr', []],
] as const)('a stopped service in mode %s keeps its name', (mode, owners) => {
  const api = { isStopped: true, record: { mode } };
  const { ask } = makeNode({ ...production, 'test_api shared': api, 'test_web shared': {} });
  expect([ask('test_web', 'api'), ask('test_web', 'tasks.api')]).toEqual([owners, []]);
});

test("a stack without the name, and a service without a stack, reach every stack's service", () => {
  const { ask } = makeNode({
    ...production,
    'blog_api shared': {},
    'edge_proxy shared': {},
    'no_stack shared': { record: { stack: undefined } },
  });
  for (const from of ['edge_proxy', 'no_stack']) {
    expect(ask(from, 'api')).toEqual(['blog_api', 'shop_api']);
    for (const name of ['blog_api', 'shop_api']) expect(ask(from, name)).toEqual([name]);
  }
});

test('no other stack sees a private alias', () => {
  const { ask, isPublic } = makeNode({
    ...production,
    'test_api shared': { aliases: ['example.com', 'shop_web'], isLimited: true },
    'test_web shared': { isLimited: true },
    'edge_proxy shared': {},
  });
  for (const from of ['edge_proxy', 'shop_web', 'shop_api']) {
    expect(['api', 'tasks.api', 'shop_web', 'example.com'].map((name) => ask(from, name))).toEqual([
      ['shop_api'],
      ['shop_api.1'],
      ['shop_web'],
      undefined,
    ]);
  }
  for (const from of ['test_web', 'test_api']) expect(ask(from, 'example.com')).toEqual(['test_api']);
  expect(['test_web', 'shop_web'].map((from) => isPublic(from, 'example.com'))).toEqual([true, false]);
});

test('the members of one database in two stacks find each other by a name that they have', () => {
  const member = { aliases: ['galera'], hostname: 'member' };
  const { ask } = makeNode({ 'a_db shared': member, 'b_db shared': member, 'a_web shared': {} });
  for (const name of ['galera', 'db', 'galera.shared']) expect(ask('a_db', name)).toEqual(['a_db', 'b_db']);
  for (const name of ['tasks.galera', 'member']) expect(ask('a_db', name)).toEqual(['a_db.1', 'b_db.1']);
  expect([ask('a_web', 'galera'), ask('a_web', 'member')]).toEqual([['a_db'], ['a_db.1']]);
});

test("a shared proxy's alias comes before a hostname that is the site's domain", () => {
  const { ask } = makeNode({
    'edge_proxy shared': { aliases: ['git.example.com'] },
    'git_server shared': { hostname: 'git.example.com' },
    'git_runner shared': {},
  });
  expect(ask('git_runner', 'git.example.com')).toEqual(['edge_proxy']);
});

test('a container that stops after the removal of its service stays in its stack', () => {
  const { ask, remove } = makeNode({ ...production, 'test_api shared': {}, 'test_web shared': {} });
  remove('test_web');
  expect(ask('test_web', 'api')).toEqual(['test_api']);
});

test("a removed service's name leads to the stack that still has it", () => {
  const { ask, remove } = makeNode({ ...production, 'test_api shared': {}, 'test_web shared': {} });
  remove('test_api');
  expect(ask('test_web', 'api')).toEqual(['shop_api']);
});

test('a task gets no network before the node knows its stack', async () => {
  const { parts } = describeNode({ ...production, 'test_web shared': {} });
  const known = new KnownState();
  known.set(desired({ ...parts, endpoints: [] }).state);
  const attach = (taskId: string) =>
    known.selfFor({ taskId, attachments: [{ networkId: 'shared', addresses: [] }] }, new AbortController().signal);
  const [recorded, unrecorded] = [attach('test_web.1'), attach('test_web.2')];
  known.set(desired(parts).state);
  await recorded;
  known.cancelAll(new Error('it still waited'));
  await expect(unrecorded).rejects.toThrow('it still waited');
});
