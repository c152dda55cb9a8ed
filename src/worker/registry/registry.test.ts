import { X509Certificate } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { describe, expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { parseImageReference } from '../../model/values/image-reference.ts';
import { Outbound } from '../outbound/outbound.ts';
import {
  type Answer,
  localhost,
  type Seen,
  serve,
  startProxy,
  temporaryFolder,
  testCa,
} from '../outbound/testing/servers.ts';
import type { RegistryAuth } from './auth.ts';
import { sha256 } from './manifest.ts';
import { ImageRefusedError, PullLimitError } from './refusal.ts';
import { Registry, type RegistryOptions } from './registry.ts';

const digest = sha256('{}');
const found: Answer = [200, '{}', { 'docker-content-digest': digest, 'content-length': 2 }];
const me = { username: 'me', password: 'secret' };
const basic = (login: string) => `Basic ${btoa(login)}`;
const errors = (code: string, message: string) => ({ errors: [{ code, message }] });

/** By default every server of the test counts as insecure, so that it may speak plain HTTP. */
function node(options: Partial<RegistryOptions> = {}, env: Record<string, string> = {}) {
  const clock = new VirtualClock();
  const certsDir = temporaryFolder();
  const outbound = new Outbound({ clock, env, lookup: localhost });
  const defaults = { log: silentLog, mirrors: [], insecureRegistries: ['127.0.0.0/8'] };
  const registry = new Registry({ clock, outbound, certsDir, ...defaults, ...options });
  const image = (host: string) => parseImageReference(`${host}/app:1`);
  return {
    clock,
    registry,
    image,
    /** The digest, or the error. */
    resolve: (host: string, auth?: RegistryAuth) =>
      registry.resolve(image(host), auth).then(
        (target) => target.digest,
        (error) => error,
      ),
    place(host: string, name: string, content: string | Buffer) {
      mkdirSync(join(certsDir, host), { recursive: true });
      writeFileSync(join(certsDir, host, name), content);
    },
  };
}

/** A registry that takes the token `good`, and its token server. */
async function withTokens(issue: (request: Seen) => Answer, answer: (request: Seen) => Answer = () => found) {
  const tokens = await serve('auth.test', issue);
  const challenge = { 'www-authenticate': `Bearer realm="${tokens.url}/token",service="r"` };
  const server = await serve('r.test', (request) =>
    request.authorization === 'Bearer good' ? answer(request) : [401, '', challenge],
  );
  return { ...server, tokens };
}

const forMe = ({ authorization }: Seen): Answer => [
  200,
  { token: authorization === basic('me:secret') ? 'good' : 'poor' },
];

describe("a company's CA", () => {
  const secure = { insecureRegistries: [] };

  test('works once certs.d has it as PEM, for that registry only', async () => {
    const ca = testCa();
    const [one, other] = [
      await serve('r.test', () => found, ca.issue('r.test')),
      await serve('r.test', () => found, ca.issue('r.test')),
    ];
    const { resolve, place } = node(secure);
    expect((await resolve(one.host)).message).toMatch(/unable to verify .*: add its CA to .*\/r\.test:\d+\/ca\.crt or/);
    place(one.host, 'empty.crt', '');
    place(one.host, 'ca.crt', new X509Certificate(ca.pem).raw);
    expect((await resolve(one.host)).message).toMatch(
      /ca\.crt is not UTF-8 in line \d+: save it as UTF-8.* convert it to PEM/,
    );
    place(one.host, 'ca.crt', ca.pem.replaceAll('\n', '\r\n'));
    expect(await resolve(one.host)).toBe(digest);
    expect((await resolve(other.host)).message).toContain('unable to verify');
  });

  test('a client certificate is shown to the registry, and not to a host that it redirects to', async () => {
    const ca = testCa();
    const asking = (name: string) => ({ ...ca.issue(name), ca: ca.pem, requestCert: true });
    const storage = await serve('cdn.test', () => found, { ...asking('cdn.test'), rejectUnauthorized: false });
    const server = await serve('r.test', () => [307, '', { location: storage.url }], asking('r.test'));
    const { resolve, place } = node(secure);
    const { cert, key } = ca.issue('node1');
    place(server.host, 'ca.crt', ca.pem);
    expect(await resolve(server.host)).toMatchObject({ kind: 'unavailable' });
    place(server.host, 'client.cert', cert);
    expect((await resolve(server.host)).message).toMatch(/client\.cert lacks .*client\.key/);
    place(server.host, 'client.key', ca.issue('other').key);
    expect((await resolve(server.host)).message).toMatch(/cannot use the client certificate .*client\.cert/);
    place(server.host, 'client.key', key);
    expect(await resolve(server.host)).toBe(digest);
    expect([server.seen[0]?.client, storage.seen[0]?.client]).toEqual(['node1', undefined]);
  });
});

describe('credentials', () => {
  test('a new password of the same user is used at once, and an old one gains nothing from it', async () => {
    const server = await serve('r.test', ({ authorization }) => {
      if (authorization === undefined) return [401, '', { 'www-authenticate': 'Basic realm="r"' }];
      return authorization === basic('AWS:new') ? found : [403, errors('DENIED', 'Your token has expired.')];
    });
    const { resolve } = node();
    const pull = (password: string) => resolve(server.host, { username: 'AWS', password });
    expect((await pull('old')).message).toMatch(/^pull access denied .*: denied: Your token has expired\.$/);
    expect(await pull('new')).toBe(digest);
    expect(await pull('old')).toMatchObject({ kind: 'permission_denied' });
  });

  test('a token serves the password that got it, and no other', async () => {
    const { host, tokens } = await withTokens(forMe);
    const { resolve } = node();
    expect([await resolve(host, me), await resolve(host, me)]).toEqual([digest, digest]);
    expect(tokens.seen).toHaveLength(1);
    expect(await resolve(host, { ...me, password: 'guess' })).toMatchObject({ kind: 'permission_denied' });
  });

  test('a token that is refused without a challenge is replaced', async () => {
    const { host, tokens } = await withTokens(forMe, () => (isRevoked && tokens.seen.length === 1 ? [403] : found));
    const { resolve } = node();
    let isRevoked = false;
    await resolve(host, me);
    isRevoked = true;
    expect(await resolve(host, me)).toBe(digest);
  });

  test('an identity token is traded for a token, and its expiry is named', async () => {
    const { host } = await withTokens(({ body }) =>
      new URLSearchParams(body).get('refresh_token') === 'fresh'
        ? [200, { token: '', access_token: 'good' }]
        : [400, { error: 'invalid_grant', error_description: 'expired' }],
    );
    const { resolve } = node();
    expect(await resolve(host, { identityToken: 'fresh' })).toBe(digest);
    expect(await resolve(host, { identityToken: 'stale' })).toMatchObject({
      kind: 'permission_denied',
      message: expect.stringContaining('answered 400: invalid_grant: expired'),
    });
  });

  test('a registry that is redirected to gets a token of its own, and nothing of the first', async () => {
    const second = await withTokens(() => [200, { token: 'good' }]);
    const first = await serve('first.test', ({ authorization, path }) =>
      authorization === basic('me:secret')
        ? [307, '', { location: second.url + path }]
        : [401, '', { 'www-authenticate': 'Basic realm="r"' }],
    );
    expect(await node().resolve(first.host, me)).toBe(digest);
    expect(second.seen.map(({ authorization }) => authorization)).toEqual([undefined, 'Bearer good']);
    expect(second.tokens.seen).toMatchObject([
      { authorization: undefined, path: '/token?service=r&scope=repository%3Aapp%3Apull' },
    ]);
  });

  test.each([me, { identityToken: 'secret' }])('%j follows no redirect of a token server', async (auth) => {
    const other = await serve('other.test', () => [401]);
    const { host } = await withTokens(() => [307, '', { location: other.url }]);
    expect(await node().resolve(host, auth)).toMatchObject({ retryable: false });
    expect(JSON.stringify(other.seen)).not.toMatch(/secret|Basic/);
  });
});

describe("a token server's failure", () => {
  test.each([
    [503, 'maintenance', 'unavailable', 'unavailable', 'maintenance'],
    [429, errors('TOOMANYREQUESTS', 'slow down'), 'unavailable', 'unavailable', 'toomanyrequests: slow down'],
    [401, { details: 'incorrect password' }, 'permission_denied', 'unauthenticated', 'incorrect password'],
    [404, '<html><title>Not here</title>', 'failed_precondition', 'failed_precondition', 'Not here'],
    [200, {}, 'failed_precondition', 'failed_precondition', 'no token'],
  ])('%i %j is %s for a pull and %s for a login', async (status, body, kind, loginKind, reason) => {
    const { host, tokens } = await withTokens(() => [status, body]);
    const { resolve, registry } = node();
    const message = expect.stringMatching(`the token server ${tokens.host} answered ${status}.*: ${reason}$`);
    expect(await resolve(host, me)).toMatchObject({ kind, message });
    await expect(registry.login(host, me)).rejects.toMatchObject({
      kind: loginKind,
      message: `login attempt to http://${host}/v2/ failed with status: ${status}: ${reason}`,
    });
  });

  test.each([
    [{ 'retry-after': '45' }, 45],
    [{ 'retry-after': 'Mon, 01 Jan 2001 00:00:45 GMT', date: 'Mon, 01 Jan 2001 00:00:00 GMT' }, 45],
    [{ 'retry-after': '9999999' }, 600],
  ])('with %j gets no request for %i s', async (headers, seconds) => {
    const { host, tokens } = await withTokens((request) =>
      tokens.seen.length > 1 ? forMe(request) : [429, '', headers],
    );
    const { resolve, clock, registry, image } = node();
    const refused = { retryable: true, message: expect.stringContaining(`(next try in ${seconds} s)`) };
    expect(await resolve(host, me)).toMatchObject(refused);
    await clock.advance(seconds * 1000 - 5_000);
    expect(await resolve(host, me)).toMatchObject(refused);
    expect(tokens.seen).toHaveLength(1);
    await clock.settle(registry.waitForTurn(image(host), me, new AbortController().signal));
    expect(await resolve(host, me)).toBe(digest);
  });
});

describe('a rate limit', () => {
  const limit = { kind: 'unavailable', retryable: true, details: { code: 'pull_limit' } };

  test.each<Answer>([
    [403, errors('DENIED', 'You have exceeded a secondary rate limit')],
    [403, errors('DENIED', 'denied'), { 'retry-after': '60' }],
    [404, errors('NOT_FOUND', 'upstream: 429 Too Many Requests')],
    [404, '', { 'retry-after': '60' }],
    [401, errors('TOOMANYREQUESTS', 'later')],
  ])('that comes as %i %j neither misses the image nor refuses the login', async (...answer) => {
    const { host } = await serve('r.test', () => answer);
    const { resolve, registry } = node();
    const error = await resolve(host, me);
    expect(error).toBeInstanceOf(PullLimitError);
    expect(error).toMatchObject(limit);
    await expect(registry.login(host, me)).rejects.toMatchObject({ kind: 'unavailable' });
  });

  test("that comes as a token server's 403 does not refuse the login", async () => {
    const { host } = await withTokens(() => [403, errors('DENIED', 'API rate limit exceeded')]);
    expect(await node().resolve(host, me)).toMatchObject(limit);
  });

  test.each<Answer>([
    [404, errors('NAME_UNKNOWN', 'repository acme/rate-limit not found')],
    [403, errors('DENIED', 'no access to envoyproxy/ratelimit')],
  ])("is not read into the repository's name in %i %j", async (...answer) => {
    const { host } = await serve('r.test', () => answer);
    expect(await node().resolve(host)).toBeInstanceOf(ImageRefusedError);
  });

  test.each([403, 404])('may be behind a %i for a layer, which so proves no image missing', async (status) => {
    const { host } = await serve('r.test', () => [status]);
    const { registry, image } = node();
    const error = await buffer(registry.blob(image(host), digest, 0)).catch((error) => error);
    expect([error instanceof ImageRefusedError, error.retryable]).toEqual([false, false]);
  });
});

describe("a registry's reason", () => {
  test.each([
    [403, errors('DENIED', 'quota exceeded'), /authorization: denied: quota exceeded$/],
    [404, errors('MANIFEST_UNKNOWN', 'manifest unknown'), /^No such image: r\.test:\d+\/app:1$/],
    [404, errors('NAME_UNKNOWN', 'no repository app'), /^No such image: .*: name_unknown: no repository app$/],
    [412, errors('POLICY', 'not\nsigned\u001b'), /answered 412 for .*: policy: not signed\\u001b$/],
    [429, errors('TOOMANYREQUESTS', 'pull rate limit'), /answered 429 for .*: toomanyrequests: pull rate limit$/],
    [500, '<Error><Message>disk full</Message></Error>', /answered 500 for .*: disk full$/],
    [502, 'null', /answered 502 for r\.test:\d+\/app:1$/],
  ])('for %i %j is in the error', async (status, body, expected) => {
    const server = await serve('r.test', () => [status, body]);
    expect((await node().resolve(server.host)).message).toMatch(expected);
  });

  test('a registry that does not know HEAD is asked with GET', async () => {
    const server = await serve('r.test', ({ method }) => (method === 'HEAD' ? [405] : found));
    expect(await node().resolve(server.host)).toBe(digest);
  });

  test('a signed link is not quoted', async () => {
    const storage = await serve('cdn.test', () => [403, '<Error><Message>Request has expired</Message></Error>']);
    const server = await serve('r.test', () => [307, '', { location: `${storage.url}/blob?signature=x` }]);
    expect((await node().resolve(server.host)).message).toMatch(
      /authorization: after a redirect, cdn\.test:\d+ answered 403: Request has expired$/,
    );
  });

  test.each([
    ['http://[', 'answered 302'],
    ['file:///manifest', 'unsupported scheme file:'],
    ['/again', 'too many redirects'],
  ])('a redirect to %s is an error', async (location, text) => {
    const server = await serve('r.test', () => [302, '', { location }]);
    expect(await node().resolve(server.host)).toMatchObject({
      retryable: false,
      message: expect.stringContaining(text),
    });
  });
});

test('a download goes on at its offset when the registry begins the range earlier', async () => {
  const server = await serve('r.test', () => [206, 'cdef', { 'content-range': 'bytes 2-5/6' }]);
  const { registry, image } = node();
  const read = async (offset: number) => {
    let text = '';
    for await (const part of registry.blob(image(server.host), digest, offset)) text += part;
    return text;
  };
  expect(await read(4)).toBe('ef');
  await expect(read(1)).rejects.toThrow('from byte 2, not 1');
});

describe('insecure registries and mirrors', () => {
  test('plain HTTP needs the name or a network that has its address', async () => {
    const { host } = await serve('r.test', () => found);
    const resolve = (entry: string) => node({ insecureRegistries: [entry] }).resolve(host);
    expect([await resolve(host.toUpperCase()), await resolve('127.0.0.0/24')]).toEqual([digest, digest]);
    expect((await resolve('10.0.0.0/8')).message).toContain(
      `server gave HTTP response to HTTPS client: to allow that, set --insecure-registry ${host}`,
    );
  });

  test('a registry on loopback may use HTTPS with any certificate', async () => {
    const { host } = await serve('localhost', () => found, testCa().issue('other.test'));
    expect(await node({ insecureRegistries: [] }).resolve(host)).toBe(digest);
  });

  test('a mirror is on that list too, gets no credentials, and its failure is reported', async () => {
    const mirror = await serve('m.test', () => found, testCa().issue('m.test'));
    const proxy = await startProxy();
    const warnings: unknown[] = [];
    const log = { ...silentLog, warn: (_text: string, fields: unknown) => void warnings.push(fields) };
    const env = { HTTPS_PROXY: proxy.url, NO_PROXY: 'm.test' };
    const using = (insecureRegistries: string[]) => node({ mirrors: [mirror.url], insecureRegistries, log }, env);
    expect(await using([mirror.host]).resolve('docker.io', { registryToken: 'secret' })).toBe(digest);
    expect(mirror.seen).toMatchObject([{ authorization: undefined }]);
    const { resolve } = using([]);
    await resolve('docker.io');
    expect((await resolve('docker.io')).message).toMatch(
      /answered 403 Forbidden; mirror m\.test:\d+: .*unable to verify/,
    );
    expect(warnings).toEqual([{ mirror: mirror.url, error: expect.stringContaining('unable to verify') }]);
  });

  test.each(['..', 'a@b.test', 'r.test:99999'])('%s is no registry to log in to', async (host) => {
    await expect(node().registry.login(host, me)).rejects.toMatchObject({ kind: 'invalid' });
  });
});
