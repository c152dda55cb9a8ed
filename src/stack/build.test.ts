import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { loadStack, planBuilds, planStack, renderStack } from './index.ts';

const dir = mkdtempSync(join(tmpdir(), 'tsc-build-'));
mkdirSync(join(dir, 'part'));
afterAll(() => rmSync(dir, { recursive: true }));

function load(...texts: string[]) {
  const files = texts.map((_, at) => `${at}.yml`);
  for (const [at, name] of files.entries()) writeFileSync(join(dir, name), texts[at]);
  return loadStack({ files, cwd: dir, environment: { SET: 'yes', HOME: '/home/me' }, readStdin: expect.fail });
}

const builds = async (...texts: string[]) => planBuilds('shop', await load(...texts));

test('all keys of a build arrive, also after "stack config"', async () => {
  const text = `services:
    web:
      build:
        { context: site, dockerfile: Site, target: prod, args: [A=b=c, SET, UNSET], platforms: [linux/arm/v7],
          secrets: [one, { source: two, target: token }], ssh: [default, git=~/key] }
secrets: { one: { file: one.txt }, two: { environment: SET } }`;
  const expected = {
    image: 'shop/web:latest',
    services: ['web'],
    context: join(dir, 'site'),
    dockerfile: 'Site',
    dockerfileText: undefined,
    contexts: {},
    options: [],
    tags: [],
    target: 'prod',
    args: { A: 'b=c', SET: 'yes' },
    platforms: ['linux/arm/v7'],
    ssh: ['default', 'git=/home/me/key'],
    secrets: [
      { id: 'one', file: join(dir, 'one.txt') },
      { id: 'token', value: 'yes' },
    ],
  };
  expect(await builds(text)).toStrictEqual([expected]);
  expect(await builds(renderStack((await load(text)).file, { interpolated: true }))).toStrictEqual([expected]);
});

test('the other keys of the specification become flags of the builder', async () => {
  const [build] = await builds(`services:
    base: { image: "debian:13" }
    web:
      build:
        { additional_contexts: [docs=part, base=service:base, git=https://git.example/a.git], cache_from: [a, type=gha],
          cache_to: [type=inline], entitlements: [network.host], extra_hosts: ["db=::1"], isolation: default,
          labels: [a=b, c], network: host, no_cache: true, no_cache_filter: deps, privileged: true, provenance: mode=max,
          pull: false, sbom: true, shm_size: 1k, tags: [b], ulimits: { nproc: 5, nofile: { soft: 1, hard: 2 } } }`);
  expect(build.contexts).toEqual({
    docs: join(dir, 'part'),
    base: 'docker-image://debian:13',
    git: 'https://git.example/a.git',
  });
  expect(build.options.map((option) => option.join('=')).join(' ')).toBe(
    'add-host=db:::1 allow=network.host allow=security.insecure cache-from=a cache-from=type=gha cache-to=type=inline ' +
      'isolation=default label=a=b label=c= network=host no-cache=true no-cache-filter=deps provenance=mode=max ' +
      'sbom=true shm-size=1024 ulimit=nproc=5 ulimit=nofile=1:2',
  );
});

test('a context is relative to its own file, survives an override, and may be a URL', async () => {
  writeFileSync(join(dir, 'part/c.yml'), 'services: { a: { build: { target: x } } }');
  const base = 'include: [part/c.yml]\nservices: { b: { build: site }, c: { build: "https://git.example/c.git#v1" } }';
  expect(await builds(base, 'services: { b: { build: { target: y } } }')).toMatchObject([
    { context: join(dir, 'part') },
    { context: join(dir, 'site'), target: 'y' },
    { context: 'https://git.example/c.git#v1' },
  ]);
});

test('services with the same image share one build', async () => {
  const text = 'services: { a: { build: ., image: app }, b: { image: "app:latest" }, c: { build: ./, image: app } }';
  expect(await builds(text)).toMatchObject([{ image: 'app:latest', services: ['a', 'b', 'c'] }]);
});

test('the name of a stack never becomes the host of a registry', async () => {
  const loaded = await load('services: { Web_App: { build: . } }');
  expect(planBuilds('Shop.com', loaded)).toMatchObject([{ image: 'shop-com/web_app:latest' }]);
});

test.each([
  ['{ cache: [x] }', 'build.cache: Additional property cache is not allowed'],
  ['{ dockerfile: a, dockerfile_inline: b }', 'build.dockerfile_inline and dockerfile conflict'],
  ['{ additional_contexts: [x=service:none] }', 'build.additional_contexts: there is no service "none"'],
  ['{ additional_contexts: [x] }', 'build.additional_contexts: "x" needs a path'],
  ['{ tags: [UPPER] }', 'build.tags: invalid reference'],
  ['[a]', 'build must be a path or a mapping'],
  ['{ args: [{ A: b }] }', 'build.args.0 must be a string'],
  ['{ platforms: [arm64] }', 'build.platforms: "arm64" is no platform'],
  ['{ secrets: [none] }', 'build.secrets: the secret "none" needs a file'],
  ['other', 'build: another service builds app:latest differently'],
])('only --build refuses %s', async (value, message) => {
  const loaded = await load(`services:\n  a: { image: app, build: . }\n  b: { image: app, build: ${value} }`);
  expect((await planStack('shop', loaded)).services).toHaveLength(2);
  expect(() => planBuilds('shop', loaded)).toThrow(`0.yml:3: services.b.${message}`);
});

test('--build creates no secret that only a build uses', async () => {
  const loaded = await load(`services: { a: { image: app, build: { secrets: [one, two] }, secrets: [two] } }
secrets: { one: { environment: SET }, two: { environment: SET } }`);
  expect((await planStack('s', loaded, true)).secrets).toMatchObject([{ Name: 's_two' }]);
  expect((await planStack('s', loaded)).secrets).toHaveLength(2);
});
