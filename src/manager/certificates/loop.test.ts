import { describe, expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { routingOf } from '../../model/routes/routing.ts';
import { letsEncrypt } from '../../model/routes/settings.ts';
import { isTrusted } from '../../pki/facts.ts';
import { createInternalRoot, issueSite, renewalId } from '../../pki/site.ts';
import { answer, FakeCa, fakeDirectory } from './testing/fake-ca.ts';
import { routeWorld, thumbprintFor } from './testing/world.ts';

const minute = 60_000;
const hour = 60 * minute;
const day = 24 * hour;
const host = 'shop.test';

async function world() {
  const clock = new VirtualClock();
  const cluster = await routeWorld(clock);
  const ca = new FakeCa(clock, (name) => thumbprintFor(cluster.view, name));
  await cluster.set({ 'tscluster.acme-directory': fakeDirectory });
  const issued = async () => {
    await cluster.deploy('web', `${host}:80`);
    await clock.until(() => cluster.served(host) !== undefined);
    return cluster.served(host);
  };
  return { ...cluster, clock, ca, issued, loop: cluster.lead(ca) };
}

const gaps = (items: readonly { at: number }[], unitMs: number) =>
  items.slice(1).map(({ at }, index) => Math.round((at - items[index].at) / unitMs));

describe('nothing is asked', () => {
  test('or written without a route that needs TLS', async () => {
    const { deploy, view, clock, ca } = await world();
    await deploy('web', 'a.test:80,tls=off b.localhost:80');
    await clock.runUntilIdle();
    expect([view.count('certificate'), ca.requests, clock.nextDue()]).toEqual([0, [], undefined]);
  });

  test('for a name that the default CA cannot sign', async () => {
    const { deploy, set, clock, ca, problem } = await world();
    await deploy('private', 'a.test:80');
    await set({ 'tscluster.acme-directory': letsEncrypt });
    await deploy('copied', 'shop.example.com:80');
    await clock.advance(day);
    expect(ca.requests).toEqual([]);
    expect(problem('private').text).toContain('signs only public names');
    expect(problem('copied').text).toContain('reserved for examples');
  });
});

describe('a host that points elsewhere', () => {
  test('is explained, and ordered once it is corrected', async () => {
    const { deploy, clock, ca, problem, served, events } = await world();
    ca.elsewhere.add(host);
    await deploy('web', `${host}:80`);
    await clock.advance(14 * minute);
    expect(problem('web').text).toContain(
      'shop.test points to 192.0.2.7, 2001:db8::7, where "nginx" answers with status 404',
    );
    expect([ca.orders.length, events.length]).toEqual([0, 1]);
    ca.elsewhere.clear();
    await clock.until(() => served(host) !== undefined, 40_000);
    expect(problem('web')).toBeUndefined();
  });

  test('is explained at the first check if it has no address, which no starting proxy excuses', async () => {
    const { deploy, clock, ca, problem } = await world();
    ca.elsewhere.add(host).add('nowhere.test');
    ca.addresses = async (name) => (name === host ? ['192.0.2.7'] : []);
    await deploy('web', `${host}:80`);
    await deploy('new', 'nowhere.test:80');
    await clock.advance(3_000);
    expect([problem('web'), problem('new').text]).toEqual([undefined, expect.stringContaining('no A or AAAA record')]);
  });

  test('fails every 30 minutes, delays no other host, and need not wait out the back-off', async () => {
    const { deploy, clock, ca, problem, served } = await world();
    ca.elsewhere.add(host);
    await deploy('web', `${host}:80 good.test:80`);
    await clock.until(() => served('good.test') !== undefined, 10_000);
    await clock.advance(2 * hour + 20 * minute);
    expect(gaps(ca.orders, 15 * minute)).toEqual([1, 1, 2, 2, 2]);
    expect(problem('web').text).toMatch(/Invalid response from .* \(next attempt at 2026-01-01 02:\d\d UTC\)/);
    ca.elsewhere.clear();
    await clock.until(() => served(host) !== undefined, minute);
  });

  test('only for the CA is ordered within 30 minutes of its correction', async () => {
    const { deploy, clock, ca, served } = await world();
    ca.elsewhere.add(host);
    ca.intercept = ({ url }) => (url.startsWith('http:') ? answer(403, 'router') : undefined);
    await deploy('web', `${host}:80`);
    await clock.advance(8 * hour + 10 * minute);
    ca.elsewhere.clear();
    expect(await clock.until(() => served(host) !== undefined, day)).toBeLessThanOrEqual(30 * minute);
  });

  test.each([
    ['https://shop.test:443', 'port 80 redirects to HTTPS, and a server answers with status 526'],
    ['https://shop.test:8443', 'a server answers with status 301'],
    ['https://other.test', 'a server answers with status 301'],
  ])('and redirects to %s is asked again only at its own URL', async (origin, reason) => {
    const { deploy, clock, ca, problem } = await world();
    ca.intercept = ({ url }) =>
      url.startsWith('http:') ? answer(301, '', { location: origin + new URL(url).pathname }) : answer(526, '');
    await deploy('web', `${host}:80`);
    await clock.advance(minute);
    expect(problem('web').text).toContain(`where ${reason}`);
    expect(new Set(ca.requests.map(({ url }) => new URL(url).host))).toEqual(new Set([host]));
  });

  test('only for the leader is ordered after 15 minutes', async () => {
    const { deploy, clock, ca, served } = await world();
    ca.intercept = ({ url }) => (url.startsWith('http:') ? answer(403, 'router') : undefined);
    await deploy('web', `${host}:80`);
    expect(Math.floor((await clock.until(() => served(host) !== undefined, hour)) / minute)).toBe(15);
  });
});

describe('an order', () => {
  const asked = (ca: FakeCa, kind: string) => ca.requests.filter(({ url }) => url.includes(`test/${kind}/`)).length;

  test('starts its challenge once, however long that takes and whoever leads', async () => {
    const { deploy, clock, ca, served, loop, lead, events } = await world();
    ca.validationMs = 20_000;
    await deploy('web', `${host}:80`);
    await clock.advance(10_000);
    await loop.stop();
    lead(ca);
    await clock.until(() => served(host) !== undefined, 30_000);
    expect([asked(ca, 'challenge'), ca.orders.length, events.length]).toEqual([1, 1, 1]);
  });

  test.each([
    ['is under way', 5_000],
    ['has just ended', 0],
  ])('bears the refusal of a challenge that %s', async (_, leftMs) => {
    const { issued, clock, ca, events } = await world();
    ca.intercept = ({ url }) => {
      if (url.includes('test/challenge/')) ca.orders[0].resultAt ??= clock.now() + leftMs;
      return undefined;
    };
    await issued();
    expect([asked(ca, 'challenge'), ca.orders.length, events.length]).toEqual([1, 1, 1]);
  });

  test.each([5_000, 2 * minute])('outlasts %i ms in which the CA does not find it', async (lagMs) => {
    const { deploy, clock, ca, served } = await world();
    ca.lagMs = lagMs;
    await deploy('web', `${host}:80`);
    await clock.until(() => served(host) !== undefined, 5 * lagMs);
    expect(ca.orders.length).toBe(1);
  });

  test.each([
    ['order', 404],
    ['chain', 404],
    ['chain', 403],
    ['chain', 200],
  ])('keeps a signed certificate while /%s answers %i for hours', async (kind, status) => {
    const { deploy, clock, ca, served, problem } = await world();
    ca.intercept = ({ url }) =>
      ca.issuedFor(host).length > 0 && url.includes(`/${kind}/`) ? answer(status, { detail: 'no' }) : undefined;
    await deploy('web', `${host}:80`);
    await clock.advance(5 * hour);
    expect(problem('web').text).toContain('the CA answered');
    ca.intercept = () => undefined;
    await clock.until(() => served(host) !== undefined, hour);
    expect(ca.orders.length).toBe(1);
  });

  test.each(['order', 'chain'])('is replaced in the end if the CA has lost its %s', async (kind) => {
    const { deploy, clock, ca, served } = await world();
    ca.intercept = ({ url }) => (url.endsWith(`/${kind}/0`) ? answer(404, {}) : undefined);
    await deploy('web', `${host}:80`);
    await clock.until(() => served(host) !== undefined, 2 * day);
    expect(ca.orders.length).toBe(2);
  });

  test('shows why step-ca keeps it pending, and asks again', async () => {
    const { deploy, clock, ca, served, problem } = await world();
    ca.habits = 'step-ca';
    ca.elsewhere.add(host);
    await deploy('web', `${host}:80`);
    await clock.advance(17 * minute);
    expect(problem('web').text).toContain('the CA answered: Invalid response from');
    ca.elsewhere.clear();
    await clock.until(() => served(host) !== undefined, 2 * minute);
    expect([ca.orders.length, problem('web')]).toEqual([1, undefined]);
  });

  test("shows all of a long error, at whose end Let's Encrypt has the link that unblocks a name", async () => {
    const { deploy, clock, ca, problem } = await world();
    const link = `https://portal.test/unpause?jwt=${'x'.repeat(700)}`;
    const error = { type: 'urn:ietf:params:acme:error:rateLimited', detail: `issuance is paused: visit ${link}` };
    ca.intercept = ({ url }) => (url.endsWith('/new') ? answer(429, error) : undefined);
    await deploy('web', `${host}:80`);
    await clock.advance(minute);
    expect(problem('web').text).toContain(link);
  });

  test('shows why ZeroSSL is still processing it, and does not sleep for a day', async () => {
    const { deploy, clock, ca, served, problem } = await world();
    const challenges = [{ type: 'http-01', status: 'processing', error: { detail: 'port 80 is closed' } }];
    ca.intercept = ({ url }) =>
      url.includes('/authorization/') ? answer(200, { challenges }, { 'retry-after': '86400' }) : undefined;
    await deploy('web', `${host}:80`);
    await clock.advance(minute);
    expect(problem('web').text).toContain('port 80 is closed');
    ca.intercept = () => undefined;
    await clock.until(() => served(host) !== undefined, 3 * minute);
  });
});

describe('renewal', () => {
  test('comes at two thirds of the lifetime, with a new key that no event shows', async () => {
    const { issued, clock, ca, served, events } = await world();
    const first = await issued();
    await clock.advance(121 * day);
    expect(gaps(ca.orders, day)).toEqual([60, 60]);
    expect(served(host).keyPem).not.toBe(first.keyPem);
    expect(events.map(({ attributes }) => attributes)).toEqual(
      Array(3).fill({ name: host, message: expect.stringMatching(/^issued by \S+, valid until \S+$/) }),
    );
  });

  test("follows the CA's window when it moves, and asks as often as the CA says", async () => {
    const { issued, clock, ca } = await world();
    ca.window = ({ at }) => ({ start: at + 50 * day, end: at + 52 * day });
    const first = await issued();
    await clock.advance(2 * day);
    expect(
      gaps(
        ca.requests.filter(({ url }) => url.includes('/window/')),
        hour,
      ),
    ).toEqual([12, 12, 12]);
    ca.window = ({ at }) => ({ start: at + 4 * day, end: at + 4 * day + hour });
    await clock.advance(3 * day);
    expect([gaps(ca.orders, day), ca.orders[1].replaces]).toEqual([[4], renewalId(first.chainPem)]);
  });

  test('comes with a sixth left whatever the window, also if a lost order has replaced it', async () => {
    const { issued, clock, ca } = await world();
    ca.window = ({ at }) => ({ start: at + 89 * day, end: at + 99 * day });
    const { chainPem } = await issued();
    ca.orders.push({ host, at: 0, replaces: renewalId(chainPem), status: 'pending' });
    await clock.advance(76 * day);
    expect(gaps(ca.issuedFor(host), day)).toEqual([75]);
  });

  test('keeps the old certificate while the CA is down, and warns with a sixth left', async () => {
    const { issued, clock, ca, served, problem, events } = await world();
    const first = await issued();
    ca.intercept = () => expect.fail('connection refused');
    await clock.advance(74 * day);
    expect(problem('web')).toEqual({ text: expect.stringContaining('connection refused'), isUrgent: false });
    await clock.advance(2 * day);
    expect([served(host), problem('web').isUrgent]).toEqual([first, true]);
    expect(events.slice(1).map(({ attributes }) => attributes.err ?? attributes.message)).toEqual([
      'connection refused',
      expect.stringMatching(/^expires at 2026-04-01/),
    ]);
    ca.intercept = () => undefined;
    await clock.advance(hour + minute);
    expect([ca.issuedFor(host).length, problem('web')]).toEqual([2, undefined]);
  });

  test.each([
    ['seconds', () => String((2 * day) / 1000)],
    ['a date', (now: number) => new Date(now + 2 * day).toUTCString()],
  ])('obeys Retry-After as %s, over a change of leader', async (_form, header) => {
    const { issued, clock, ca, loop, lead } = await world();
    await issued();
    ca.intercept = ({ url }) =>
      url.endsWith('/new') ? answer(429, { type: 'rateLimited' }, { 'retry-after': header(clock.now()) }) : undefined;
    await clock.advance(61 * day);
    await loop.stop();
    lead(ca);
    await clock.advance(4 * day);
    expect(
      gaps(
        ca.requests.filter(({ url }) => url.endsWith('/new')),
        day,
      ),
    ).toEqual([60, 2, 2]);
  });

  test('stays within five a week on a clock that finds every certificate expired', async () => {
    const { issued, clock, ca } = await world();
    ca.skewMs = -365 * day;
    await issued();
    await clock.advance(7 * day);
    expect(ca.orders.length).toBe(4);
  });
});

test('a certificate outlives its route until it expires', async () => {
  const { issued, clock, ca, control, view } = await world();
  const first = await issued();
  await control.call('service.remove', { id: 'web' });
  await clock.advance(30 * day);
  expect(routingOf(view).certificates.size).toBe(0);
  expect(await issued()).toEqual(first);
  await clock.advance(day);
  await control.call('service.remove', { id: 'web' });
  await clock.advance(60 * day);
  expect([ca.orders.length, view.get('certificate', `auto:${host}`)]).toEqual([1, undefined]);
});

test('another CA replaces the certificates of the last one', async () => {
  const { issued, clock, set, served, view } = await world();
  const first = await issued();
  await set({ 'tscluster.acme-directory': 'https://other.test/directory' });
  await clock.until(() => served(host).chainPem !== first.chainPem);
  expect(view.get('certificate', 'account').account.registration.url).toBe('https://other.test/account');
});

test('many hosts wait for the limit on orders', async () => {
  const { deploy, clock, ca, problem } = await world();
  await deploy('web', Array.from({ length: 153 }, (_, at) => `h${at}.test:80`).join(' '));
  await clock.advance(2 * hour);
  expect([ca.orders.length, problem('web').text]).toEqual([150, expect.stringContaining('waits for its turn')]);
  await clock.advance(hour + minute);
  expect([ca.orders.length, problem('web')]).toEqual([153, undefined]);
});

test.each(['directory', 'register', 'new', 'order', 'authorization', 'chain'])(
  'nonsense from the CA at /%s is reported, and overcome',
  async (path) => {
    const { deploy, clock, ca, problem, served } = await world();
    ca.intercept = ({ url }) => (url.startsWith(`https://ca.test/${path}`) ? answer(200, '<html>') : undefined);
    await deploy('web', `${host}:80`);
    await clock.advance(minute);
    expect(problem('web').text).toMatch(/^no certificate for shop.test: .*(CA|ACME)/);
    ca.intercept = () => undefined;
    await clock.until(() => served(host) !== undefined, 16 * minute);
  },
);

test('a CA that hangs does not keep a leader from resigning', async () => {
  const { deploy, clock, ca, loop, view } = await world();
  ca.intercept = ({ url }) => (url === fakeDirectory ? new Promise(() => {}) : undefined);
  await deploy('web', `${host}:80`);
  await clock.advance(10_000);
  const { version } = view;
  await clock.settle(loop.stop(), 0);
  expect([view.version, clock.nextDue()]).toEqual([version, undefined]);
});

test('internal certificates are renewed under one root, and serve until an ordered one is there', async () => {
  const { deploy, clock, ca, served, view } = await world();
  await deploy('web', `${host}:80,tls=internal *.${host}:80,tls=internal`);
  await clock.runUntilIdle();
  const root = view.get('certificate', 'root').issued.chainPem;
  const isInternal = (name: string) => isTrusted(served(name).chainPem, root, clock.now());
  await clock.advance(100 * day);
  expect([isInternal(host), isInternal(`*.${host}`), ca.requests]).toEqual([true, true, []]);
  await deploy('web', `${host}:80`);
  await clock.until(() => !isInternal(host));
  await clock.runUntilIdle();
  expect([...view.list('certificate')].map(({ id }) => id)).toEqual(['root', 'account', `auto:${host}`]);
});

test('own certificates and passwords follow their secrets, and the last fitting certificate stays', async () => {
  const { deploy, clock, secret, served, problem, view } = await world();
  const root = createInternalRoot(clock.now());
  const give = async (name: string) => {
    const site = issueSite(root, name, clock.now());
    await secret('pem', site.chainPem + site.keyPem);
    await clock.runUntilIdle();
    return site;
  };
  await give(host);
  await secret('staff', 'ann:one\n');
  await deploy('web', `${host}:80,certificate=pem,auth=staff`);
  await secret('staff', 'ann:two\r\n');
  const second = await give(host);
  expect([served(host), [...routingOf(view).routes.values()][0][0].credentials]).toEqual([second, btoa('ann:two')]);
  await clock.advance(76 * day);
  expect(problem('web').text).toContain('replace it with "tscluster secret update pem FILE"');
  await give('other.test');
  expect([served(host), problem('web').text]).toEqual([second, expect.stringContaining('is not for shop.test')]);
  await give(host);
  expect(problem('web')).toBeUndefined();
});
