import { afterAll, beforeAll, expect, test } from 'vitest';
import { FakeDaemon } from '../testing/fake-daemon.ts';
import { realWorld } from '../world.ts';
import { complete } from './complete.ts';

const real = realWorld();
/** No time limit expires, however busy the machine is. */
const world = { ...real, clock: { ...real.clock, timer: () => () => {} } };
let daemon: FakeDaemon;

beforeAll(async () => {
  daemon = await FakeDaemon.start();
  const at = '2026-01-01T00:00:00Z';
  daemon.on('GET', '/secrets', () =>
    ['db', 'tls', '$(reboot)'].map((Name) => ({ ID: Name, CreatedAt: at, UpdatedAt: at, Spec: { Name } })),
  );
});
afterAll(() => daemon.stop());

test.each([
  ['serv', ['service']],
  ['service sc', ['scale']],
  ['service list --qu', ['--quiet']],
  ['node update --availability d', ['drain']],
  ['join-token -q ', ['worker', 'manager']],
  ['secret rm ', ['db', 'tls']],
  ['secret rm db t', ['tls']],
  ['service update --secret-add d', ['db']],
  ['secret create ', []],
  ['secret inspect --format ', []],
  ['service create nginx --na', []],
  ['-H unix:///nowhere secret rm ', []],
])('"%s" completes to %j', async (line, expected) => {
  const found = await complete(['-H', `unix://${daemon.socket}`, ...line.split(' ')], world);
  expect(found.map((candidate) => candidate.split('\t')[0])).toEqual(expected);
});

test('the names of volumes make no node measure them', async () => {
  daemon.on('GET', '/volumes', () => ({ Volumes: [{ Name: 'data' }] }));
  expect(await complete(['-H', `unix://${daemon.socket}`, 'volume', 'rm', ''], world)).toEqual(['data']);
  expect(daemon.requests.filter(({ path }) => path === '/volumes').map(({ query }) => query)).toEqual([{}]);
});
