import { tmpdir } from 'node:os';
import { expect, test } from 'vitest';
import { loadStack, planBuilds } from '../../../stack/index.ts';
import { flagOf } from './builder.ts';
import { orderBuilds } from './order.ts';

async function runsOf(services: object) {
  const readStdin = async () => Buffer.from(JSON.stringify({ services }).replaceAll('$', () => '$$'));
  const builds = planBuilds('s', await loadStack({ files: ['-'], cwd: tmpdir(), environment: {}, readStdin }));
  return orderBuilds(new Map(builds.map((one) => [one, one.platforms.length > 0 ? one.platforms : ['linux/amd64']])));
}

const order = async (services: object) =>
  (await runsOf(services)).map(({ makes }) => makes.flatMap((one) => one.services).join('+')).join(' ');
const from = (text: string, more = {}) => ({ build: { dockerfile_inline: text, ...more } });
const base = { image: 'base', ...from('FROM scratch', { tags: ['other:1'] }) };

test.each([
  ['FROM base', {}],
  ['\ufefffrom --platform=$BUILDPLATFORM \\\r\n# why\r\n  docker.io/library/base:latest as one\r\n', {}],
  ['FROM base AS base', {}],
  ['FROM localhost/other:1', {}],
  [`ARG NAME="other"\nFROM $NAME:\${TAG:-1}`, {}],
  ['ARG NAME=debian\nFROM $NAME', { args: { NAME: 'base' } }],
  ['FROM debian\nCOPY --link --from=base / /', {}],
  ['FROM debian\nRUN --mount=type=bind,from=base,target=/b true', {}],
  ['FROM x', { additional_contexts: { x: 'service:base' } }],
])('the base is built first, whatever depends_on says: %j', async (text, more) => {
  expect(await order({ app: from(text, more), base: { ...base, depends_on: ['app'] } })).toBe('base app');
});

test.each(['FROM base:2', '# FROM base', 'FROM debian AS base\nFROM base', 'FROM $', 'FROM'])(
  '%j reads no image of the stack',
  async (text) => expect(await order({ app: from(text), base })).toBe('app base'),
);

test('depends_on orders builds, also through a service that is not built', async () => {
  const app = { build: 'https://git.example/a.git', depends_on: ['db'] };
  expect(await order({ app, db: { image: 'db', depends_on: { base: { condition: 'service_started' } } }, base })).toBe(
    'base app',
  );
});

test('equal builds run once, and so do builds that read each other', async () => {
  const services = { a: from('FROM x'), b: from('FROM x', { args: { A: '' } }), c: from('FROM x') };
  expect(await order(services)).toBe('a+c b');
  expect((await runsOf(services))[0].build.tags).toEqual(['s/a:latest', 's/c:latest']);
  expect(await order({ a: from('FROM s/b'), b: from('FROM s/a') })).toBe('b a');
});

test('each platform gets its own base, which no pull replaces', async () => {
  const runs = await runsOf({
    app: from('FROM base', { platforms: ['linux/arm64', 'linux/amd64'], pull: true }),
    base,
  });
  expect(runs.map(({ build, platform }) => [...build.services, platform, ...build.options].join())).toEqual([
    'base,linux/amd64',
    'app,linux/amd64',
    'base,linux/arm64',
    'app,linux/arm64',
  ]);
});

test.each([
  ['buildx', 'type=gha', '--cache-from=type=gha'],
  ['buildah', 'type=gha', undefined],
  ['buildah', 'type=registry,ref=r.example:5000/a:cache', '--cache-from=r.example:5000/a'],
  ['classic', 'type=registry,ref=a:cache', '--cache-from=a:cache'],
])('%s gets the cache %s as %s', (dialect, value, flag) => {
  expect(flagOf({ dialect }, ['cache-from', value])).toBe(flag);
});
