/** The leader's loop against Pebble, with a real HAProxy that answers the challenges. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import https from 'node:https';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { realClock } from '../../../src/lib/real.ts';
import { routeWorld } from '../../../src/manager/certificates/testing/world.ts';
import { sitesOf } from '../../../src/manager/dispatcher/network/sites.ts';
import type { WebRequest } from '../../../src/manager/internet.ts';
import { routingOf } from '../../../src/model/routes/routing.ts';
import { internetThrough } from '../../../src/node/daemon/internet.ts';
import { Outbound } from '../../../src/worker/outbound/outbound.ts';
import { findProgram } from '../../../src/worker/system/programs.ts';
import { startPebble } from '../../support/pebble.ts';
import { isAll } from '../../support/tier.ts';
import { listen, pemFor, Rig } from '../proxy-rig.ts';

describe.skipIf(findProgram('pebble') === undefined)('with Pebble', () => {
  const loopback = '127.0.0.1';
  let dir: string;
  let pebble: Awaited<ReturnType<typeof startPebble>>;
  let world: Awaited<ReturnType<typeof routeWorld>>;
  let loop: ReturnType<typeof world.lead>;
  let rig: Rig | undefined;
  let aheadMs: number;
  /** Ten times as fast, so that pauses between steps are short. */
  const clock = {
    ...realClock,
    now: () => Date.now() + Math.round(9 * performance.now()) + aheadMs,
    timer: (delayMs: number, run: () => void) => realClock.timer(delayMs / 10, run),
  };
  /**
   * Leads to the HAProxy of the current test. It is also the host's HTTP proxy, so the leader's check
   * needs no port 80.
   */
  const server = createServer(({ url, headers }, response) => {
    const asked = new URL(url, `http://${headers.host}`);
    if (asked.hostname !== 'cdn.test') return relay(asked.href, response);
    // Pebble connects by itself, and the leader through a tunnel.
    const port = asked.port && `:${cdnPort}`;
    response.writeHead(301, { location: `https://cdn.test${port}${asked.pathname}` }).end();
  }).on('connect', (_request, socket) => {
    const cdn = connect(cdnPort, loopback);
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    pipeline(socket, cdn, socket, () => {});
  });
  let cdnPort: number;

  function relay(url: string, response, options = {}): void {
    askProxy(url, options).then(
      ({ status, body }) => response.writeHead(status).end(body),
      () => response.destroy(),
    );
  }

  async function askProxy(url: string, options = {}) {
    await rig.apply(sitesOf(routingOf(world.view)));
    return rig.ask(url, { ca: pebble.rootPem, ...options });
  }

  async function expectServed(host: string, { chainPem }: { chainPem: string }) {
    expect((await askProxy(`https://${host}`)).serial).toBe(new X509Certificate(chainPem).serialNumber);
  }

  function lead(onAnswer = (_request: WebRequest, _status: number) => {}, SSL_CERT_FILE = pebble.caFile) {
    const proxy = `http://${loopback}:${server.address().port}`;
    const env = { SSL_CERT_FILE, HTTP_PROXY: proxy, HTTPS_PROXY: proxy };
    const real = internetThrough(new Outbound({ clock: realClock, env, lookup: async () => [loopback] }));
    loop = world.lead({
      ...real,
      async send(request, signal) {
        const answer = await real.send(request, signal);
        onAnswer(request, answer.status);
        return answer;
      },
    });
  }

  async function obtain(host: string) {
    await pebble.point(host, loopback);
    await world.deploy('web', `${host}:80`);
    await expect.poll(() => world.served(host) ?? world.problem('web')).toHaveProperty('chainPem');
    await expectServed(host, world.served(host));
    return world.served(host);
  }

  async function leadAt(time: number, ...args: Parameters<typeof lead>) {
    await loop.stop();
    aheadMs += time - clock.now();
    lead(...args);
  }

  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), 'tsc-acme-'));
    await once(server.listen(0, loopback), 'listening');
    pebble = await startPebble(dir, loopback, server.address().port);
  });
  beforeEach(async () => {
    aheadMs = 0;
    rig = await Rig.up();
    world = await routeWorld(clock);
    await world.secret('eab', pebble.externalAccount);
    await world.set({ 'tscluster.acme-directory': pebble.directory, 'tscluster.acme-eab': 'eab' });
  });
  afterEach(() => {
    rig = undefined; // a late validation must not start it again
    return loop?.stop();
  });
  afterAll(async () => {
    await pebble?.stop();
    server.close();
    rmSync(dir, { recursive: true, force: true });
  });

  test.each(['sign-me-up', 'order-plz', 'my-order', 'authZ', 'chalZ', 'finalize-order', 'certZ'].slice(isAll ? 0 : -2))(
    'the next leader gets the one certificate when the answer to /%s is lost',
    async (path) => {
      const before = pebble.issued();
      let deaths = 0;
      lead(({ url }, status) => {
        if (url.includes(path) && status < 300 && deaths++ === 0) void loop.stop().then(() => lead());
      });
      await obtain(`${'long'.repeat(15)}.${path.toLowerCase()}.test`);
      await expect.poll(() => [deaths, pebble.issued() - before]).toEqual([1, 1]);
    },
  );

  test('a host behind a CDN that redirects to HTTPS gets its first certificate', async () => {
    const pem = pemFor('cdn.test');
    const askers = new Set<string>();
    const cdn = https.createServer({ cert: pem, key: pem }, ({ url, headers }, response) => {
      askers.add(headers['user-agent'].includes('tscluster') ? 'leader' : 'CA');
      relay(`https://cdn.test${url}`, response.setHeader('connection', 'close'), { rejectUnauthorized: false });
    });
    cdnPort = await listen(cdn);
    lead();
    await obtain('cdn.test');
    expect([...askers]).toEqual(['leader', 'CA']);
  });

  test('a wrong external account is told, and its correction tried at once', async () => {
    await world.secret('eab', `tester:${'x'.repeat(64)}`);
    lead();
    await world.deploy('web', 'eab.test:80');
    await expect.poll(() => world.problem('web')?.text).toMatch(/the CA answered: .*external account/i);
    await pebble.point('eab.test', loopback);
    await world.secret('eab', pebble.externalAccount);
    await obtain('eab.test');
  });

  test("a failed validation is told in the CA's words", async () => {
    lead();
    await world.deploy('web', 'nowhere.test:80');
    await expect.poll(() => world.problem('web')?.text).toMatch(/the CA answered: .*nowhere.test.*next attempt/);
  });

  test('the old certificate serves while the CA cannot be used, and is renewed afterwards', async () => {
    lead();
    const first = await obtain('renew.test');
    await world.set({ 'tscluster.acme-email': 'admin@renew.test' });
    await leadAt(first.notAfter - 24 * 3600_000, undefined, '');
    await expect
      .poll(() => world.problem('web'))
      .toEqual({ text: expect.stringContaining("add its CA to the system's CAs"), isUrgent: true });
    await expectServed('renew.test', first);
    await leadAt(clock.now() + 3600_000);
    await expect.poll(() => world.served('renew.test').keyPem).not.toBe(first.keyPem);
    await expectServed('renew.test', world.served('renew.test'));
    expect(world.view.get('certificate', 'account').account.registration.email).toBe('admin@renew.test');
  });

  test('a renewal that gets 429 waits as long as the CA asks, and the old certificate serves', async () => {
    lead();
    const first = await obtain('busy.test');
    await loop.stop();
    aheadMs += first.notAfter - 72 * 3600_000 - clock.now();
    // Pebble has no rate limits.
    const refusal = { status: 429, body: '{"detail":"too many"}', header: () => '86400' };
    loop = world.lead({ addresses: async () => [loopback], send: async () => refusal });
    const askedAt = clock.now();
    await expect
      .poll(() => world.problem('web'))
      .toEqual({ text: expect.stringContaining('too many'), isUrgent: true });
    await expectServed('busy.test', first);
    const { at } = world.view.get('certificate', 'auto:busy.test').retry;
    expect(at).toBeGreaterThanOrEqual(askedAt + 86_400_000);
    await leadAt(at);
    await expect.poll(() => world.served('busy.test').keyPem).not.toBe(first.keyPem);
  });

  test("a renewal comes in the CA's window, and names what it replaces", async ({ skip }) => {
    skip(!pebble.hasRenewalInfo, 'Pebble before 2.6 has no renewal information: the run with Debian 13 has it');
    lead();
    const first = await obtain('window.test');
    const record = () => world.view.get('certificate', 'auto:window.test');
    await leadAt(record().advice.askAt);
    await expect.poll(() => record().advice.start).toBeDefined();
    const { advice, renewAt } = record();
    expect(advice.start <= renewAt && renewAt <= advice.end).toBe(true);
    const accepted: string[] = [];
    await leadAt(
      renewAt,
      ({ body }, status) =>
        status === 201 && accepted.push(Buffer.from(JSON.parse(body).payload, 'base64url').toString()),
    );
    await expect.poll(() => record().issued.keyPem).not.toBe(first.keyPem);
    expect(accepted).toEqual([expect.stringContaining('"replaces"')]);
  });
});
