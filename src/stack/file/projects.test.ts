/** What several files, `extends` and `include` make of one stack. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { loadStack, planBuilds, planStack, renderStack } from '../index.ts';

/** Plans the stack `st` of the files `1.yml`, `2.yml` and so on. */
async function plan(files: Record<string, string>, environment: Record<string, string> = {}) {
  const cwd = mkdtempSync(join(tmpdir(), 'tsc-projects-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  for (const [name, text] of Object.entries({ dev: 'dev', ...files })) {
    mkdirSync(dirname(join(cwd, name)), { recursive: true });
    writeFileSync(join(cwd, name), text);
  }
  const names = Object.keys(files).filter((name) => /^\d\.yml$/.test(name));
  const loaded = await loadStack({ files: names, stack: 'st', cwd, environment });
  const planned = await planStack('st', loaded);
  const specs = Object.fromEntries(planned.services.map(({ key, spec }) => [key, spec]));
  const contents = [...planned.secrets, ...planned.configs].map(({ Name, Data }) => [Name, atob(Data)]);
  const container = specs.a?.TaskTemplate.ContainerSpec;
  return { ...planned, loaded, specs, a: specs.a, container, contents: Object.fromEntries(contents) };
}

const layers = (...texts: string[]) => Object.fromEntries(texts.map((text, at) => [`${at + 1}.yml`, text]));
const service = (keys: string) => `services: { a: { image: x, ${keys} }, b: { image: x } }\n`;
/** Both ways to put the keys `later` over the keys `earlier`. */
const overlays = (earlier: string, later: string) => [
  layers(service(earlier), `services: { a: { ${later} } }`),
  layers(`services: { b: { image: x }, base: { image: x, ${earlier} }, a: { extends: base, ${later} } }`),
];

describe('no default of one file replaces what another says', () => {
  const all = (entry: string, more = '') =>
    `volumes: { v: { ${entry} } }\nnetworks: { n: { ${entry} } }\nsecrets: { s: { ${entry}${more} } }\nconfigs: { c: { ${entry}${more} } }`;
  const users = service('volumes: ["v:/d"], networks: [n], secrets: [s], configs: [c]');

  test.each(['false', '!reset null'])('external: %s gives the stack its own objects', async (value) => {
    const result = await plan(layers(users + all('external: true'), all(`external: ${value}`, ', file: dev')));
    expect(result).toMatchObject({
      container: { Mounts: [{ Source: 'st_v' }], Secrets: [{ SecretName: 'st_s' }], Configs: [{ ConfigName: 'st_c' }] },
      networks: [{ Name: 'st_default' }, { Name: 'st_n' }],
      externalNetworks: [],
      contents: { st_s: 'dev', st_c: 'dev' },
    });
  });

  test('a later external keeps an earlier name', async () => {
    const { container, externalNetworks } = await plan(layers(users + all('name: kept'), all('external: true')));
    expect([container.Mounts[0].Source, container.Secrets[0].SecretName, externalNetworks]).toEqual([
      'kept',
      'kept',
      ['kept'],
    ]);
  });

  const migration = 'depends_on: { b: { condition: service_completed_successfully } }';
  test.each(
    ['{ required: false }', '{ restart: true }', 'null'].flatMap((use) =>
      overlays(migration, `depends_on: { b: ${use} }`),
    ),
  )('a condition stays: %j', async (files) => {
    expect((await plan(files)).a.Labels['tscluster.depends-on']).toBe('st_b=service_completed_successfully');
  });

  test.each(overlays('command: c, entrypoint: e, user: u', 'command: null, entrypoint: null, user: null'))(
    "null returns to the image's command: %j",
    async (files) => {
      expect((await plan(files)).container).toEqual({ Image: 'x', User: 'u', Labels: expect.anything() });
    },
  );

  test.each(overlays('build: { context: /own, target: t }', 'build: { context: null, target: null }'))(
    'a key of build without a value says nothing: %j',
    async (files) => {
      expect((await plan(files)).loaded.file.services.a.build).toEqual({ context: '/own', target: 't' });
    },
  );

  const limits = 'deploy: { resources: { limits: { pids: 5, memory: 5m } } }';
  test.each([
    ['pids_limit: 5, mem_limit: 5m', 'pids_limit: -1, mem_limit: -1', {}],
    [limits, 'pids_limit: -1, mem_limit: -1', {}],
    ['mem_limit: 5m', 'deploy: { resources: { limits: { memory: -1 } } }', {}],
    [limits, 'pids_limit: 7', { Pids: 7, MemoryBytes: 5 * 2 ** 20 }],
    ['pids_limit: 7', limits, { Pids: 5, MemoryBytes: 5 * 2 ** 20 }],
    ['pids_limit: 7', 'deploy: !reset null', { Pids: 7 }],
    ['pids_limit: 7', 'pids_limit: !reset null', {}],
  ])('the limits of %s and then %s', async (earlier, later, expected) => {
    for (const files of overlays(earlier, later))
      expect((await plan(files)).a.TaskTemplate.Resources.Limits ?? {}).toEqual(expected);
  });

  test('!reset picks one name of a list, and one label of a volume', async () => {
    const { loaded } = await plan(
      layers(
        `${service('depends_on: [b], extra_hosts: { one: 10.0.0.1, two: 10.0.0.2 }')}volumes: { v: { labels: { a: 1, b: 2 } } }`,
        'services: { a: { depends_on: { b: !reset null }, extra_hosts: { one: !reset null } } }\nvolumes: { v: { labels: { a: !reset null } } }',
      ),
    );
    expect([loaded.file.services.a.depends_on, loaded.file.volumes.v.labels]).toEqual([{}, { b: '2' }]);
    expect(loaded.file.services.a.extra_hosts).toEqual(['two:10.0.0.2']);
  });
});

describe.each(['secrets', 'configs'])('the content of %s has one source', (section) => {
  const entries = (...all: string[]) =>
    plan(layers(...all.map((keys) => `${section}: { s: { ${keys} } }`)), { PW: 'real' });

  test.each([
    ['file: dev', 'environment: PW'],
    ['file: dev', 'content: c'],
    ['content: c', 'environment: PW'],
  ])('%s with %s is refused', async (one, other) => {
    await expect(entries(one, other)).rejects.toThrow(new RegExp(`^2.yml:1: ${section}.s: \\w+ and \\w+ conflict`));
    await expect(entries(`${one}, ${other}`)).rejects.toThrow('conflict: remove one');
  });

  test('!reset settles that, as the refusal says', async () => {
    await expect(entries('file: dev', 'environment: PW')).rejects.toThrow('"file: !reset null"');
    expect((await entries('file: dev', 'environment: PW, file: !reset null')).contents).toEqual({ st_s: 'real' });
  });

  test('a later source of an external one is refused, unless a file says which counts', async () => {
    await expect(entries('external: true', 'file: dev')).rejects.toThrow('write "external: false" beside it');
    expect((await entries('external: true', 'file: dev', 'external: false')).contents).toEqual({ st_s: 'dev' });
    expect((await entries('external: true', 'file: dev, external: true')).contents).toEqual({});
    expect((await entries('file: dev', 'external: true')).contents).toEqual({});
  });
});

test.each(['driver: local', 'driver_opts: { o: bind }', 'labels: [a=b]'])(
  'an external volume with %s is refused',
  async (keys) => {
    const entries = (...all: string[]) => plan(layers(...all.map((one) => `volumes: { v: { ${one} } }`)));
    const [key] = keys.split(':');
    await expect(entries('external: true', keys)).rejects.toThrow(`external and ${key} conflict`);
    await entries('external: true', `${keys}, external: false`);
    await entries(keys, `external: true, ${key}: !reset null`);
  },
);

describe('a tag holds wherever an alias brings it', () => {
  const open = service('ports: ["8092:80"], environment: { A: 1, B: 2 }');
  const closed = '{ ports: !reset [], environment: { A: !reset null } }';

  test.each([
    `x-c: &c ${closed}\nservices: { a: { <<: *c } }`,
    `x-c: &c ${closed}\nservices: { a: { <<: [{ user: u }, *c] } }`,
    `x-c: &c ${closed}\nx-d: &d { <<: *c }\nservices: { a: { <<: *d, environment: { B: 2 } } }`,
    `services: { b: &c ${closed}, a: *c }`,
    'x-r: &r !reset null\nservices: { a: { ports: *r, environment: { A: *r } } }',
    'x-p: &p !override []\nx-e: &e !override { B: 2 }\nservices: { a: { ports: *p, environment: { <<: *e } } }',
    `x-c: &c ${closed}\nservices: { a: !override { <<: *c, extends: { file: 1.yml, service: b } , environment: [B=2] } }`,
  ])('%j', async (later) => {
    const { a, container } = await plan(layers(open, later));
    expect([a.EndpointSpec, container.Env]).toEqual([{}, ['B=2']]);
  });

  test('beside extends', async () => {
    const { a, container } = await plan({
      'base.yml': open,
      '1.yml': `x-c: &c ${closed}\nservices: { a: { <<: *c, extends: { file: base.yml, service: a } } }`,
    });
    expect([a.EndpointSpec, container.Env]).toEqual([{}, ['B=2']]);
  });

  test('an item with !reset is left out', async () => {
    expect((await plan(layers(service('command: [a, !reset b, c]')))).container.Args).toEqual(['a', 'c']);
  });
});

test.each([
  [{ '.env': 'COMPOSE_PROJECT_NAME=shop' }, {}],
  [{}, { COMPOSE_PROJECT_NAME: 'shop' }],
])("COMPOSE_PROJECT_NAME is the stack's name, whatever %j and %j say", async (files, shell) => {
  const text = `${service('user: $COMPOSE_PROJECT_NAME, volumes: ["v:/d"]')}volumes: { v: { name: "\${COMPOSE_PROJECT_NAME}_up" } }`;
  const { container } = await plan({ ...files, '1.yml': 'include: [in/c.yml]', 'in/c.yml': text }, shell);
  expect(container).toMatchObject({ User: 'st', Mounts: [{ Source: 'st_up' }] });
});

describe('include', () => {
  const inner = `services: { a: { image: x, environment: [PW], env_file: e, label_file: e, build: { args: [PW], secrets: [s] } } }
secrets: { s: { environment: PW } }\nconfigs: { c: { environment: PW } }`;

  test.each([
    ['[db/c.yml]', 'db/.env'],
    ['[{ path: db/c.yml, env_file: own.env }]', 'own.env'],
  ])("%s brings the project's variables to all that it has, and to nothing else", async (include, envFile) => {
    const { container, specs, contents, loaded } = await plan({
      '1.yml': `include: ${include}\nservices: { b: { image: x, environment: [PW] } }`,
      'db/c.yml': inner,
      'db/e': 'E=${PW:-default}',
      [envFile]: 'PW=own',
    });
    expect(container).toMatchObject({ Env: ['E=own', 'PW=own'], Labels: { E: 'own' } });
    expect(contents).toEqual({ st_s: 'own', st_c: 'own' });
    expect(planBuilds('st', loaded)).toMatchObject([{ args: { PW: 'own' }, secrets: [{ value: 'own' }] }]);
    expect(specs.b.TaskTemplate.ContainerSpec.Env).toEqual(['PW']);
  });

  const both = (one: string, other: string, more = {}) =>
    plan({ '1.yml': 'include: [x/c.yml, y/c.yml]', 'x/c.yml': one, 'y/c.yml': other, ...more });
  const secret = (key: string) => `secrets: { ${key}: { environment: PW } }`;
  const passwords = { 'x/.env': 'PW=x', 'y/.env': 'PW=y' };

  test('two projects keep their own values of one variable', async () => {
    expect((await both(secret('s'), secret('t'), passwords)).contents).toEqual({ st_s: 'x', st_t: 'y' });
  });

  test.each([
    ['services: { a: { image: x } }', 'services: { a: { image: y } }'],
    ['volumes: { a: { name: x } }', 'volumes: { a: { name: y } }'],
    ['networks: { a: { internal: true } }', 'networks: { a: { external: true } }'],
    ['configs: { a: { file: pw } }', 'configs: { a: { file: pw } }'],
    [secret('a'), secret('a')],
  ])('%s beside %s is refused', async (one, other) => {
    await expect(both(one, other, passwords)).rejects.toThrow(/\.a: \S+x\/c.yml and \S+y\/c.yml define it differently/);
  });

  test('two files under one path merge, as that refusal says', async () => {
    const files = { 'x/c.yml': service('user: x'), 'y/c.yml': service('user: y') };
    expect((await plan({ '1.yml': 'include: [{ path: [x/c.yml, y/c.yml] }]', ...files })).container.User).toBe('y');
  });

  test('two projects may declare the same, or one of them only the name', async () => {
    const shared = 'networks: { n: { internal: true } }';
    for (const pair of [
      [shared, shared],
      [shared, 'networks: { n: }'],
      ['networks: { n: }', shared],
    ])
      expect((await both(...pair)).loaded.file.networks).toEqual({ n: { internal: true } });
  });

  test('a file that comes in twice keeps the override of its first inclusion', async () => {
    const { container } = await both('include: [../db.yml]\nservices: { a: { user: own } }', 'include: [../db.yml]', {
      'db.yml': service('user: db'),
    });
    expect(container.User).toBe('own');
  });

  test("an included file's tags stay inside its project", async () => {
    const files = layers(service('user: u'), 'include: [in.yml]');
    expect((await plan({ ...files, 'in.yml': service('user: !reset null') })).container.User).toBe('u');
  });

  test('a service may extend an included one', async () => {
    const { container } = await plan({
      '1.yml': 'include: [db/c.yml]\nservices: { a: { extends: db } }',
      'db/c.yml': 'services: { db: { image: db, environment: [PW] } }',
      'db/.env': 'PW=own',
    });
    expect(container).toMatchObject({ Image: 'db', Env: ['PW=own'] });
  });
});

test('COMPOSE_PROFILES may have spaces', async () => {
  const { specs } = await plan(layers(service('profiles: [mon]')), { COMPOSE_PROFILES: 'ops, mon' });
  expect(Object.keys(specs)).toEqual(['a', 'b']);
});

test.each([
  ['command: "serve --pass ${PW} --save"', { Args: ['serve', '--pass', '#4kq', '--save'] }],
  ['entrypoint: "serve # fast\\n --save"', { Command: ['serve', '#', 'fast', '--save'] }],
  ['extra_hosts: { db: [10.0.0.1, 10.0.0.2] }', { Hosts: ['10.0.0.1 db', '10.0.0.2 db'] }],
  ['extra_hosts: ["db=10.0.0.1,10.0.0.2"]', { Hosts: ['10.0.0.1 db', '10.0.0.2 db'] }],
  ['shm_size: .5g', { Mounts: [{ TmpfsOptions: { SizeBytes: 2 ** 29 } }] }],
  ['shm_size: 1e9', { Mounts: [{ TmpfsOptions: { SizeBytes: 1e9 } }] }],
  ['volumes: [{ type: tmpfs, target: /t, tmpfs: { mode: "1777" } }]', { Mounts: [{ TmpfsOptions: { Mode: 0o1777 } }] }],
])('%s', async (keys, expected) => {
  expect((await plan(layers(service(keys)), { PW: '#4kq' })).container).toMatchObject(expected);
});

test('a mode is octal, unless it is a plain decimal number', async () => {
  const read = async (mode: string) =>
    (await plan(layers(`${service(`secrets: [{ source: s, mode: ${mode} }]`)}secrets: { s: { file: dev } }`))).container
      .Secrets[0].File.Mode;
  for (const mode of ['"440"', '"${M:-440}"', '0440', '"0440"', '0o440', '288']) expect(await read(mode)).toBe(0o440);
  await expect(read('"288"')).rejects.toThrow('mode must be an octal number such as 0440, not "288"');
});

test('what config prints means the same in YAML 1.1', async () => {
  const environment = { D: '2024-01-05', U: '1_000', B: 'yes', T: '22:22', O: '0o17', ON: 'off' };
  const { loaded } = await plan(layers(service(`environment: ${JSON.stringify(environment)}`)));
  const text = renderStack(loaded.file, { interpolated: true });
  for (const version of ['1.1', '1.2'] as const)
    expect(parse(text, { version }).services.a.environment).toEqual(environment);
});
