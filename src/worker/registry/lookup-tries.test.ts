import { expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { seededRandom } from '../../lib/random.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { ImageStore } from '../containerd/images/store.ts';
import { Outbound } from '../outbound/outbound.ts';
import { type Answer, localhost, serve, temporaryFolder } from '../outbound/testing/servers.ts';
import { sha256 } from './manifest.ts';
import { Registry } from './registry.ts';

const index = '{"manifests":[]}';
const digest = sha256(index);
const found: Answer = [200, index, { 'docker-content-digest': digest, 'content-length': index.length }];

/** Knows only the servers of the test. */
const lookup = (host: string) => (host.endsWith('.test') ? localhost() : Promise.reject(new Error('no such host')));

/** A store whose pauses end at once, and move its clock. Its requests have a clock that stands. */
function createStore(mirrors: readonly string[] = []) {
  const pauses: number[] = [];
  let now = 0;
  const timer = (ms: number, fire: () => void) => {
    pauses.push(ms);
    now += ms;
    queueMicrotask(fire);
    return () => {};
  };
  const clock = { now: () => now, monotonic: () => now, timer };
  const outbound = new Outbound({ clock: new VirtualClock(), env: {}, lookup });
  const trust = { certsDir: temporaryFolder(), insecureRegistries: ['127.0.0.0/8'] };
  const registry = new Registry({ clock, outbound, log: silentLog, mirrors, ...trust });
  const containerd = { call: () => Promise.reject(new Error('it has no content')) };
  const store = new ImageStore({ clock, registry, containerd, random: seededRandom(1) });
  const lookUp = (image: string) =>
    store.resolve(image).then(
      (resolved) => resolved.digest,
      (error) => error.message,
    );
  return { lookUp, pauses, pass: (ms: number) => (now += ms) };
}

/** A registry whose GETs of the manifest get `failures` first. */
async function serveAfter(failures: readonly (Answer | 'reset')[]) {
  const left = [...failures];
  const server = await serve('r.test', ({ method }) => {
    const answer = (method === 'GET' && left.shift()) || found;
    if (answer !== 'reset') return answer;
    for (const socket of server.sockets.filter(({ destroyed }) => !destroyed)) socket.resetAndDestroy();
    return found;
  });
  return server;
}

const wait = (seconds: number): Answer => [429, 'slow down', { 'retry-after': String(seconds) }];

test.each([
  ['no failure', [], 0, digest],
  ['a 429', [[429]], 1, digest],
  ['a 502 and a 503', [[502], [503]], 2, digest],
  ['a reset', ['reset'], 1, digest],
  ['a short Retry-After', [wait(7)], 1, digest],
  ['three failures', [[502], [503], [500, 'the last']], 2, 'the last'],
  ['a long Retry-After', [wait(11)], 0, 'next try in 11 s'],
  ['Retry-Afters that add up', [wait(6), wait(6)], 1, 'next try in 6 s'],
  ['a 404', [[404]], 0, 'No such image'],
  ['a 403', [[403]], 0, 'pull access denied'],
])('a lookup that meets %s has its number of pauses, and its result', async (_what, failures, count, result) => {
  const { host } = await serveAfter(failures);
  const { lookUp, pauses } = createStore();
  expect([await lookUp(`${host}/app:1`), pauses.length]).toEqual([expect.stringContaining(result), count]);
});

test('a lookup outlasts a 502 of the token server', async () => {
  const answers: Answer[] = [[502], [200, { token: 'good' }]];
  const tokens = await serve('auth.test', () => answers.shift() ?? [400]);
  const challenge = { 'www-authenticate': `Bearer realm="${tokens.url}/token",service="r"` };
  const { host } = await serve('r.test', ({ authorization }) => (authorization ? found : [401, '', challenge]));
  expect(await createStore().lookUp(`${host}/app:1`)).toBe(digest);
});

test('a failure that took long is not repeated', async () => {
  const { lookUp, pauses, pass } = createStore();
  const { host } = await serve('r.test', () => pass(30_000) && [504]);
  expect([await lookUp(`${host}/app:1`), pauses]).toEqual([expect.stringContaining('answered 504'), []]);
});

test('a host without a network learns that at once, and outlasts a 503 of its mirror', async () => {
  const { url } = await serveAfter([[503]]);
  const [alone, mirrored] = [createStore(), createStore([url])];
  expect([await alone.lookUp('app:1'), alone.pauses]).toEqual([expect.stringContaining('no such host'), []]);
  expect([await mirrored.lookUp('app:1'), mirrored.pauses.length]).toEqual([digest, 1]);
});
