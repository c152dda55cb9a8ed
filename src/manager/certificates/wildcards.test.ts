import { expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { routingOf } from '../../model/routes/routing.ts';
import { letsEncrypt } from '../../model/routes/settings.ts';
import { createInternalRoot, issueSite } from '../../pki/site.ts';
import { FakeCa, fakeDirectory } from './testing/fake-ca.ts';
import { routeWorld, thumbprintFor } from './testing/world.ts';

const minute = 60_000;
const day = 24 * 60 * minute;
const host = '*.saas.test';
const record = '"_acme-challenge.saas.test. NS acme.saas.test."';

async function world() {
  const clock = new VirtualClock();
  const cluster = await routeWorld(clock);
  const ca = new FakeCa(clock, (name) => thumbprintFor(cluster.view, name));
  const told = (name = host) => routingOf(cluster.view).dnsChallenges.get(name);
  ca.dnsChallenge = told;
  await cluster.set({ 'tscluster.acme-directory': fakeDirectory });
  const issued = async () => {
    await cluster.deploy('web', `${host}:80`);
    await clock.until(() => cluster.served(host) !== undefined, minute);
    return cluster.served(host);
  };
  const renewAt = () => cluster.view.get('certificate', `auto:${host}`).renewAt;
  return { ...cluster, clock, ca, told, issued, renewAt, loop: cluster.lead(ca) };
}

const statuses = (ca: FakeCa) => ca.orders.map(({ status }) => status);

test('the proxies listen only while a wildcard waits or renews', async () => {
  const { issued, told, clock, renewAt, served, ca, problem } = await world();
  const first = await issued();
  expect(told()).toBeUndefined();
  await clock.advance(renewAt() - clock.now() - 1);
  expect(told()).toBeUndefined();
  await clock.advance(1_000);
  expect(told()).toEqual({});
  await clock.until(() => served(host).keyPem !== first.keyPem, minute);
  expect([told(), statuses(ca), problem('web')]).toEqual([undefined, ['valid', 'valid'], undefined]);
});

test('a wildcard and its own domain each get a certificate', async () => {
  const { deploy, clock, served, told, ca } = await world();
  await deploy('web', `${host}:80 saas.test:80`);
  await clock.advance(3_000);
  expect([told(), told('saas.test')]).toEqual([{}, undefined]);
  await clock.until(() => served(host) !== undefined && served('saas.test') !== undefined, minute);
  expect(statuses(ca)).toEqual(['valid', 'valid']);
});

test('a wildcard with its own certificate or the internal CA opens no port, and asks nobody', async () => {
  const { deploy, secret, clock, served, view, ca } = await world();
  const own = issueSite(createInternalRoot(clock.now()), host, clock.now());
  await secret('pem', own.chainPem + own.keyPem);
  await deploy('web', `${host}:80,certificate=pem *.in.test:80,tls=internal *.off.test:80,tls=off`);
  await clock.advance(day);
  expect([served(host), served('*.in.test').issuer]).toEqual([own, expect.stringContaining('internal')]);
  expect([routingOf(view).dnsChallenges.size, ca.requests]).toEqual([0, []]);
});

test('an own certificate serves until the ordered one is there, and the way back closes the port', async () => {
  const { deploy, secret, clock, served, told, ca } = await world();
  const own = issueSite(createInternalRoot(clock.now()), host, clock.now());
  await secret('pem', own.chainPem + own.keyPem);
  await deploy('web', `${host}:80,certificate=pem`);
  await clock.advance(minute);
  ca.elsewhere.add(host);
  await deploy('web', `${host}:80`);
  await clock.advance(minute);
  expect([served(host), told()]).toEqual([own, {}]);
  await deploy('web', `${host}:80,certificate=pem`);
  expect(told()).toBeUndefined();
});

test('the port closes when the wait ends without an order', async () => {
  const { deploy, set, clock, told, ca, problem } = await world();
  ca.elsewhere.add(host);
  await deploy('web', `${host}:80`);
  await clock.advance(minute);
  await set({ 'tscluster.acme-directory': letsEncrypt });
  await clock.advance(minute);
  expect([told(), problem('web').text]).toEqual([undefined, expect.stringContaining('only public names')]);
});

test('a missing record and a closed port are told apart, and cost no order', async () => {
  const { deploy, clock, ca, told, problem, served } = await world();
  ca.elsewhere.add(host);
  ca.dnsChallenge = () => undefined;
  await deploy('web', `${host}:80`);
  await clock.advance(5_000);
  expect(problem('web').text).toContain(`add the DNS record ${record}`);
  ca.elsewhere.clear();
  await clock.advance(minute);
  expect(problem('web').text).toMatch(/open udp\/53 and tcp\/53 .*acme.saas.test points to 192.0.2.1/);
  ca.addresses = async () => [];
  await clock.advance(minute);
  expect(problem('web').text).toContain('acme.saas.test has no A or AAAA record');
  expect(ca.orders).toEqual([]);
  ca.dnsChallenge = told;
  await clock.until(() => served(host) !== undefined, minute);
  expect(problem('web')).toBeUndefined();
});

test('a record that has gone is told at the renewal, while the certificate serves', async () => {
  const { issued, clock, ca, renewAt, problem, served } = await world();
  const first = await issued();
  ca.elsewhere.add(host);
  await clock.advance(renewAt() - clock.now() + 2 * 60 * minute);
  expect([served(host), problem('web')]).toEqual([first, { text: expect.stringContaining(record), isUrgent: false }]);
  ca.elsewhere.clear();
  await clock.until(() => served(host).keyPem !== first.keyPem, 16 * minute);
});

test('a challenge waits for its value to reach a proxy, also under a new leader', async () => {
  const { deploy, clock, ca, told, loop, lead, served } = await world();
  ca.dnsChallenge = () => ({});
  await deploy('web', `${host}:80`);
  await clock.until(() => told()?.value !== undefined, minute);
  await loop.stop();
  await clock.advance(5 * minute);
  lead(ca);
  await clock.advance(20_000);
  ca.dnsChallenge = told;
  await clock.until(() => served(host) !== undefined, minute);
  expect(statuses(ca)).toEqual(['valid']);
});

test("a wildcard whose name servers only the leader's resolver cannot see is ordered after 15 minutes", async () => {
  const { deploy, clock, ca, served } = await world();
  ca.texts = () => new Promise(() => {});
  await deploy('web', `${host}:80`);
  await clock.until(() => served(host) !== undefined, 18 * minute);
  expect(statuses(ca)).toEqual(['valid']);
});
