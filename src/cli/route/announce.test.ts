import { expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { ownLabels } from '../../model/services/labels.ts';
import { announceRoutes } from './announce.ts';

const services = { inspect: async () => ({ ID: 'git' }) };

test('a route whose server ends before it has answered is not printed as working', async () => {
  const clock = new VirtualClock();
  const route = { Service: 'git', URL: 'http://git.test', TLS: 'off', Port: 80, RunningTasks: 1, AcceptingTasks: 0 };
  clock.timer(3_000, () => (route.RunningTasks = 0));
  const list = async () => ({ Routes: [{ ...route }], Warnings: [] });
  const lines = [];
  const stderr = { write: (line) => lines.push(line) };
  const ctx = { clock, stderr, client: async () => ({ routes: { list }, services }), onInterrupt: () => () => {} };
  const spec = { Name: 'git', Labels: { [ownLabels.routes.name]: 'git.test:80,tls=off' } };
  await Promise.all([announceRoutes(ctx, [spec], {}, async () => true), clock.advance(20_000)]);
  expect(lines).toEqual([
    'WARNING: http://git.test does not work yet, since git has ended without answering: see "tscluster service logs git"\n',
  ]);
});

const earlier = { Issuer: 'staging', ExpiresAt: '2030-01-01T00:00:00Z' };

test.each([
  [{ Pending: true }, 'git: https://git.test (no certificate yet: see "tscluster route ls")'],
  [
    { Pending: true, Certificate: earlier },
    'git: https://git.test (its new certificate is still to come: see "tscluster route ls")',
  ],
  [{ Pending: false, Certificate: earlier }, 'git: https://git.test'],
  [
    { Pending: true, AcceptingTasks: 0, ClosedCause: 'nothing listens' },
    'WARNING: https://git.test does not work yet, since in git, nothing listens (no certificate yet: see "tscluster route ls")',
  ],
])('the URL of a route with %j is printed with the state of its certificate', async (facts, line) => {
  const clock = new VirtualClock();
  const route = { Service: 'git', URL: 'https://git.test', TLS: 'auto', RunningTasks: 1, AcceptingTasks: 1, ...facts };
  const list = async () => ({ Routes: [route], Warnings: [] });
  const lines = [];
  const stderr = { write: (text) => lines.push(text) };
  const ctx = { clock, stderr, client: async () => ({ routes: { list }, services }), onInterrupt: () => () => {} };
  const spec = { Name: 'git', Labels: { [ownLabels.routes.name]: 'git.test:80' } };
  await Promise.all([announceRoutes(ctx, [spec], {}, async () => true), clock.advance(100_000)]);
  expect(lines.at(-1)).toBe(`${line}\n`);
});

test('a wait for a certificate names a missing DNS record and the proxies when it begins, and only then', async () => {
  const clock = new VirtualClock();
  const Problem = 'no certificate for git.test: git.test has no A or AAAA record: point it to a proxy node';
  const route = { Service: 'git', URL: 'https://git.test', TLS: 'auto', RunningTasks: 1, Pending: true, Problem };
  const list = async () => ({ Routes: [route], Warnings: [], Proxies: [{ Name: 'host1', Addr: '192.0.2.1' }] });
  const lines = [];
  const stderr = { write: (text) => lines.push(text) };
  const ctx = { clock, stderr, client: async () => ({ routes: { list }, services }), onInterrupt: () => () => {} };
  const spec = { Name: 'git', Labels: { [ownLabels.routes.name]: 'git.test:80' } };
  const announced = announceRoutes(ctx, [spec], {}, async () => true);
  await clock.advance(100);
  expect(lines.splice(0)).toEqual([
    'Waiting for certificates\n',
    `WARNING: ${Problem}\n`,
    'The proxy nodes are host1 (192.0.2.1)\n',
  ]);
  await Promise.all([announced, clock.advance(100_000)]);
  expect(lines).toEqual(['git: https://git.test (no certificate yet: see "tscluster route ls")\n']);
});

test.each([
  [
    'fails a command when the certificate stays away',
    {},
    Number.POSITIVE_INFINITY,
    [1],
    /^Error: https:..old.test does not/,
  ],
  ['passes when the certificate comes', {}, 30_000, [], /^web: https:..old.test\n/],
  ['does not fail the deploy of another service', { neighbours: ['web'] }, Number.POSITIVE_INFINITY, [], /^WARNING: /],
])('a redirect that waits %s', async (_, options, issuedAt, codes, last) => {
  const clock = new VirtualClock();
  const start = clock.now();
  const route = { Service: 'web', URL: 'https://old.test', TLS: 'auto', Certificate: earlier, Redirect: 'new.test' };
  const list = async () => ({ Routes: [{ ...route, RedirectWaits: clock.now() < start + issuedAt }], Warnings: [] });
  const [lines, failures] = [[], []];
  const ctx = {
    clock,
    stderr: { write: (text) => lines.push(text) },
    fail: (code) => failures.push(code),
    client: async () => ({ routes: { list }, services }),
    onInterrupt: () => () => {},
  };
  const spec = { Name: 'web', Labels: { [ownLabels.routes.name]: 'host=old.test,redirect=new.test' } };
  const [works] = await Promise.all([announceRoutes(ctx, [spec], options, async () => true), clock.advance(100_000)]);
  expect([works, failures, lines.at(-1)]).toEqual([codes.length === 0, codes, expect.stringMatching(last)]);
});
