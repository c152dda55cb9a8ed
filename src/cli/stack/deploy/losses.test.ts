import { rmSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { type Files, file, project, says } from '../../testing/project.ts';

const one = (keys: object, more = {}) => file({ a: { image: 'x', ...keys } }, more);
const quiet = { code: 0, stderr: '' };

/** Deploys the files with these variables in the shell. `next` deploys again, with others. */
async function deployed(files: Files, variables: Record<string, string> = {}) {
  const app = await project(files);
  const next = async (shell: Record<string, string> = {}, flags = '') => {
    await app.api.node.clock.advance(1_000);
    Object.assign(app.env, shell);
    const result = await app.deploy(`${flags} app`.trim());
    for (const name of Object.keys(shell)) delete app.env[name];
    return result;
  };
  expect(await next(variables)).toMatchObject({ code: 0 });
  return Object.assign(app, { next, service: () => app.view().serviceByName('app_a') });
}

describe('a variable that was set at the last deploy', () => {
  const key = one({ environment: { K: '${KEY}' } });

  test.each<[string, Files]>([
    ['environment', key],
    ['a command, without braces', one({ command: 'app --key $KEY' })],
    ["a secret's content", one({ secrets: ['s'] }, { secrets: { s: { content: 'key=${KEY}' } } })],
    ["a config's content", one({ configs: ['c'] }, { configs: { c: { content: 'key=${KEY}' } } })],
    ["a volume's name", one({ volumes: ['v:/d'] }, { volumes: { v: { name: 'data${KEY}' } } })],
    ['a base of extends', { ...one({ extends: { file: 'b.yaml', service: 'a' } }), 'b.yaml': key['compose.yaml'] }],
    ['an env_file', { ...one({ env_file: 'e' }), e: 'URL=db://u:${KEY}@db' }],
    ['.env', { ...one({ environment: { U: '${URL}' } }), '.env': 'URL=db://u:${KEY}@db' }],
  ])('stops the deploy if it is unset in %s, until it is set to nothing', async (_, files) => {
    const app = await deployed(files, { KEY: 'plum' });
    const before = app.service();
    const refusal = /^Error: \S+:1: the variable KEY was set at the last deploy.* with KEY= there$/m;
    expect(await app.next()).toMatchObject({ ...says(1, refusal), stdout: '' });
    expect(app.service()).toBe(before);
    expect((await app.next({ KEY: '' })).code).toBe(0);
    expect((await app.next()).code).toBe(0);
  });

  test('stops a checkout without .env, a dry run too, but neither stack diff nor a rollback', async () => {
    const app = await deployed({ ...key, '.env': 'KEY=plum' });
    expect((await app.next({ KEY: 'fig' })).code).toBe(0);
    app.write({ '.env': '' });
    expect(await app.next({}, '--dry-run')).toMatchObject(says(1, /^Error: .*KEY was set/m));
    expect(await app.run('stack diff --resolve-image never app')).toMatchObject({
      ...says(1, /^WARNING: a deploy would stop: .*KEY was set/m),
      stdout: expect.stringContaining('~ service app_a'),
    });
    expect((await app.run('stack rollback -d --to 1 app')).code).toBe(0);
    expect(app.task().ContainerSpec.Env).toEqual(['K=plum']);
    app.write({ '.env': 'KEY=' });
    expect([(await app.next()).code, app.task().ContainerSpec.Env]).toEqual([0, ['K=']]);
  });

  test('still counts after a rollback has brought its use back', async () => {
    const app = await deployed(key, { KEY: 'plum' });
    app.write(one({ environment: { K: 'none' } }));
    expect((await app.next()).code).toBe(0);
    expect((await app.run('stack rollback -d --to 1 app')).code).toBe(0);
    app.write(key);
    expect(await app.next()).toMatchObject(says(1, /^Error: .*KEY was set/m));
  });

  test('is recorded by a deploy that changes nothing, which stays unchanged and restarts no task', async () => {
    const app = await deployed(one({ environment: { K: 'plum' } }));
    const { specVersion, revision, deployed: step, spec, previousSpec } = app.service();
    app.write(key);
    expect((await app.next({ KEY: 'plum' })).stdout).toContain('0 changed');
    const after = app.service();
    expect([after.specVersion, after.revision, after.deployed, after.spec, after.previousSpec]).toEqual([
      specVersion,
      revision,
      step,
      spec,
      previousSpec,
    ]);
    expect(JSON.stringify(after.variables)).toMatch(/^\{"Names":\["KEY"\],"At":\d+\}$/);
    await app.next({ KEY: 'plum' });
    expect(app.service()).toBe(after);
    expect((await app.next()).code).toBe(1);
  });

  test('stops a stack that comes from standard input', async () => {
    const app = await deployed(key, { KEY: 'plum' });
    const stdin = JSON.stringify(key['compose.yaml']);
    expect(await app.run('stack deploy -d --resolve-image never -c - app', { stdin })).toMatchObject(
      says(1, /KEY was set/),
    );
  });

  test.each<[string, Files, string[], string[] | undefined]>([
    ['${KEY:-}', one({ environment: { K: '${KEY:-}' } }), ['K='], ['K=']],
    ['${KEY:-dev}', one({ environment: { K: '${KEY:-dev}' } }), ['K=dev'], ['K=dev']],
    ['${KEY:-1}', one({ environment: { K: '${KEY:-1}' } }), ['K=1'], ['K=1']],
    ['${KEY:-2}', one({ environment: { K: '${KEY:-2}' } }), ['K=2'], ['K=2']],
    ['${KEY-dev}', one({ environment: { K: '${KEY-dev}' } }), ['K='], ['K=dev']],
    ['environment: [KEY]', one({ environment: ['KEY'] }), ['KEY='], ['KEY']],
    ['KEY in an env_file', { ...one({ env_file: 'e' }), e: 'KEY' }, ['KEY='], undefined],
  ])('stops a checkout without .env for %s, until it is set to nothing once', async (_, files, emptied, unset) => {
    const app = await deployed({ ...files, '.env': 'KEY=plum' });
    const before = app.service();
    rmSync(app.path('.env'));
    expect(await app.next()).toMatchObject(says(1, /^Error: .*KEY was set at the last deploy.* with KEY= there$/m));
    expect(app.service()).toBe(before);
    expect([await app.next({ KEY: '' }), app.task().ContainerSpec.Env]).toMatchObject([quiet, emptied]);
    expect([await app.next(), app.task().ContainerSpec.Env]).toMatchObject([quiet, unset]);
  });

  test('is needed for a refusal: a default that has always counted passes', async () => {
    const app = await deployed(one({ environment: { K: '${KEY:-dev}', PASSED: null } }));
    app.write(one({ environment: { K: '${KEY:-test}', PASSED: null } }));
    expect([await app.next(), app.task().ContainerSpec.Env]).toMatchObject([quiet, ['K=test', 'PASSED']]);
  });

  test.each<[string, Files, Files]>([
    ['its use is removed', key, one({})],
    ['its use with a default is removed', one({ user: '${KEY:-dev}' }), one({})],
    [
      'a later file replaces its use with a default',
      one({ user: '${KEY:-dev}' }),
      { 'p.yaml': one({ user: 'x' })['compose.yaml'], '.env': 'COMPOSE_FILE=compose.yaml:p.yaml' },
    ],
    [
      'a later file replaces its use',
      key,
      { 'p.yaml': one({ environment: { K: 'x' } })['compose.yaml'], '.env': 'COMPOSE_FILE=compose.yaml:p.yaml' },
    ],
    [
      'only an inactive profile uses it',
      file({ a: { image: 'x' }, b: { image: 'x', profiles: ['p'], user: '$KEY' } }),
      {},
    ],
    ['only a build uses it, and none takes place', one({ build: { context: '.', args: { K: '$KEY' } } }), {}],
    ['only an unused line of .env uses it', { ...one({}), '.env': 'URL=${KEY}' }, {}],
    ['.env gives it a default', { ...key, '.env': 'KEY=${KEY:-plum}' }, {}],
  ])('passes if %s', async (_, first, second) => {
    const app = await deployed(first, { KEY: 'plum' });
    app.write(second);
    expect(await app.next()).toMatchObject({ code: 0, stderr: expect.not.stringContaining('was set') });
  });

  test("is not forgotten by a deploy of the stack's other file", async () => {
    const app = await deployed({ ...key, 'b.yaml': { services: { b: { image: '$IMAGE' } } } }, { KEY: 'plum' });
    expect((await app.next({ IMAGE: 'y' }, '-c b.yaml')).code).toBe(0);
    expect(await app.next()).toMatchObject(says(1, /KEY was set/));
  });
});

test.each<[string, (value: number) => Files]>([
  ['a command', (value) => one({ command: `app --workers ${value} \${EXTRA}` })],
  ['an image', (value) => one({ image: `nginx:${value}\${EXTRA}` })],
  ['a label', (value) => one({ deploy: { replicas: value, labels: { note: '${EXTRA}' } } })],
  [
    'the file, beside an env_file that sets it',
    (value) => ({ ...one({ env_file: 'e', command: `app ${value} $EXTRA` }), e: 'EXTRA=1\nB=$EXTRA' }),
  ],
])('a variable that was never set passes in %s', async (_, make) => {
  const app = await deployed(make(2));
  app.write(make(4));
  expect(await app.next()).toMatchObject(says(0, /EXTRA is not set, so it is empty/));
});

describe('restart: "no"', () => {
  const line = one({ restart: '${RESTART:-no}' });

  test('keeps a new service from restarting, also after its next deploy', async () => {
    const app = await deployed(line);
    app.write(one({ restart: 'no', user: 'u' }));
    expect(await app.next()).toMatchObject(quiet);
    expect(app.task().RestartPolicy).toEqual({ Condition: 'none' });
  });

  test.each([{}, { restart: 'on-failure' }])(
    'leaves a service with %j its policy, and its note works',
    async (keys) => {
      const app = await deployed(one(keys));
      const before = app.service();
      app.write(line);
      expect([(await app.next()).code, app.service()]).toEqual([0, before]);
      app.write(one({ restart: 'no', user: 'u' }));
      expect((await app.next()).stderr).toContain('write deploy: { restart_policy: { condition: none } }');
      expect(app.task().RestartPolicy).toEqual(before.spec.TaskTemplate.RestartPolicy);
      app.write(one({ restart: 'no', deploy: { restart_policy: { condition: 'none' } } }));
      expect([await app.next(), app.task().RestartPolicy]).toMatchObject([quiet, { Condition: 'none' }]);
    },
  );

  test('counts for a running service in a file with conditions', async () => {
    const b = { image: 'x', depends_on: { a: { condition: 'service_started' } } };
    const app = await deployed(file({ a: { image: 'x' }, b }));
    app.write(file({ a: { image: 'x', restart: 'no' }, b }));
    await app.next();
    expect(app.task().RestartPolicy).toEqual({ Condition: 'none' });
  });
});

describe.each<[string, Files]>([
  ['M: ""', one({ environment: { M: '' } })],
  ['M=', one({ environment: ['M='] })],
  ['M= in a raw env file', { ...one({ env_file: [{ path: 'e', format: 'raw' }] }), e: 'M=' }],
])('%s', (_, files) => {
  test("is empty, whatever the shell's M is", async () => {
    const app = await deployed(files, { M: 'laptop' });
    expect([await app.next({ M: 'laptop' }), app.task().ContainerSpec.Env]).toMatchObject([quiet, ['M=']]);
  });

  test('stops a deploy if the shell sets M and the service has a value, and both ways on work', async () => {
    const passing = one({ environment: { M: null } });
    const app = await deployed(passing, { M: 'plum' });
    app.write(files);
    expect(await app.next({ M: 'plum' })).toMatchObject(says(1, /write "M:" without a value.* with M= in the shell/));
    app.write(passing);
    expect([await app.next({ M: 'plum' }), app.task().ContainerSpec.Env]).toMatchObject([quiet, ['M=plum']]);
    app.write(files);
    expect([await app.next({ M: '' }), app.task().ContainerSpec.Env]).toMatchObject([quiet, ['M=']]);
  });
});

test.each([
  [{ post_start: [{ command: 'seed' }] }, /post_start is not supported.*Remove this key/],
  [{ security_opt: ['seccomp=./profile.json'] }, /"seccomp=.\/profile.json" is not supported.*Remove this line/],
  [{ security_opt: ['seccomp:p.json'] }, /"seccomp:p.json" is not supported/],
])('%j is refused for a new service, and only noted for one that runs', async (keys, refusal) => {
  const app = await project(one(keys));
  const refused = await app.deploy();
  expect(refused).toMatchObject({ ...says(1, refusal), stdout: '' });
  expect(refused.stderr).not.toContain('has no effect');
  app.write(one({ post_start: [], security_opt: ['seccomp=unconfined', 'seccomp=builtin'] }));
  expect((await app.deploy()).code).toBe(0);
  app.write(one(keys));
  expect(await app.deploy()).toMatchObject(says(0, /has no effect/));
});

test.each([
  [{ 'x-shedule': '@daily' }, 1],
  [{ 'x-route': ['a.test:80'] }, 1],
  [{ deploy: { 'x-exclusive': true } }, 1],
  [{ 'x-backup': false }, 1],
  [{ 'x-notes': 'text', 'x-roles': ['web'], 'x-mine': 1 }, 0],
])('the keys %j end a deploy with %i', async (keys, code) => {
  const app = await project(one(keys, { 'x-schedule': 'an anchor' }));
  const { stderr, ...result } = await app.deploy();
  expect([result.code, /^Error: .*write "x-[a-z]+:" .*another name/m.test(stderr)]).toEqual([code, code === 1]);
});
