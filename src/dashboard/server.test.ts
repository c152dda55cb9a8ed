import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { expect, onTestFinished, test } from 'vitest';
import { WebSocket } from 'ws';
import { createClient } from '../client/index.ts';
import { realRandom } from '../lib/real.ts';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { pageJson } from './page-json.ts';
import { Dashboard } from './server.ts';

/** A dashboard whose manager is away: a request that passes the guards ends with 502. */
async function started(socketPath = '/nonexistent') {
  const clock = new VirtualClock();
  const assets = new Map([['/', { type: 'text/html', text: '$NONCE' }]]);
  const dashboard = new Dashboard({
    connect: () => createClient({ socketPath }),
    clock,
    random: realRandom,
    assets,
  });
  await dashboard.listen(0);
  onTestFinished(() => dashboard.close());
  const { origin, port } = new URL(dashboard.newLink());
  const ask = async (method: string, path: string, headers: Record<string, string> = {}) => {
    const [response] = (await once(request(origin, { method, path, headers }).end(), 'response')) as [IncomingMessage];
    return { status: response.statusCode, headers: response.headers, text: (await response.toArray()).join('') };
  };
  const post = (name: string, secret: string, headers = {}) =>
    ask('POST', `/api/${name}`, { origin, authorization: `Bearer ${secret}`, ...headers });
  const invite = () => dashboard.newLink().split('=')[1] ?? '';
  const token = JSON.parse((await post('login', invite())).text) as string;
  const open = (secret = token, options = { origin }) =>
    once(new WebSocket(`${origin}/api/state`, secret, options), 'message');
  return { clock, port, ask, post, invite, token, open };
}

test('a link works once, for a minute, and only until the next one', async () => {
  const { clock, post, invite } = await started();
  const [replaced, secret] = [invite(), invite()];
  for (const wrong of ['', replaced, 'é'.repeat(48)]) expect((await post('login', wrong)).status).toBe(401);
  expect((await post('session', secret)).status).toBe(401);
  expect((await post('login', secret)).status).toBe(200);
  expect((await post('login', secret)).status).toBe(401);
  const late = invite();
  await clock.advance(60_001);
  expect((await post('login', late)).status).toBe(401);
});

test('a call needs the token, the own host and the own origin', async () => {
  const { ask, post, token, port, invite } = await started();
  const status = async (headers: object) => (await post('task?id=x', token, headers)).status;
  expect(await status({})).toBe(502);
  expect(await status({ host: `localhost:${port}`, origin: `http://localhost:${port}` })).toBe(502);
  expect(await status({ authorization: '' })).toBe(401);
  expect(await status({ host: `evil.example:${port}`, origin: `http://evil.example:${port}` })).toBe(421);
  expect(await status({ origin: 'http://127.0.0.1:1' })).toBe(403);
  expect(await status({ 'sec-fetch-site': 'same-site' })).toBe(403);
  expect((await ask('POST', '/api/login', { authorization: `Bearer ${invite()}` })).status).toBe(403);
});

test('a WebSocket needs them, too, and their number is bounded', async () => {
  const { open, token } = await started();
  await expect(open('wrong')).rejects.toThrow('401');
  await expect(open(token, { origin: 'http://127.0.0.1:1' })).rejects.toThrow('403');
  for (let count = 0; count < 32; count++) expect(String(await open())).toContain('Cannot connect');
  await expect(open()).rejects.toThrow('503');
});

test('marks that reverse text reach the page as escapes, in calls and in streams', async () => {
  const { post, token, open } = await started('/a\u202eb');
  expect(JSON.parse((await post('task?id=x', token)).text).message).toContain('/a\\u202eb');
  expect(String(await open())).toContain(JSON.stringify('/a\\u202eb').slice(1, -1));
  expect(JSON.parse(pageJson({ 'a\u202e': ['\u0007\n'] }))).toEqual({ 'a\\u202e': ['\\u0007\n'] });
});

test('it serves its own files under a strict policy, and nothing else', async () => {
  const { ask, post, token } = await started();
  const { headers, text } = await ask('GET', '/');
  expect(headers['content-security-policy']).toContain(
    `default-src 'none'; script-src 'self'; style-src 'self' 'nonce-${text}';`,
  );
  expect((await ask('GET', '/')).text).not.toBe(text);
  for (const path of ['/%2e%2e/package.json', '//', '/%', '/api/task'])
    expect((await ask('GET', path)).status).toBe(404);
  for (const name of ['constructor', 'swarm']) expect((await post(name, token)).status).toBe(404);
});
