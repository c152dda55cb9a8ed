/** Counts at both ends of a route: what real clients see, and what reaches the tasks. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import http from 'node:http';
import http2 from 'node:http2';
import https from 'node:https';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { hasBrowser, launchBrowser } from '../../e2e/browser.ts';
import { execute } from '../../e2e/hosts.ts';
import { isAll } from '../../support/tier.ts';
import { listen, Rig, root } from '../proxy-rig.ts';

const isVersion3 = !/version 2\./.test((await execute('haproxy', ['-v'])).stdout);
const hasHttp2 = (await execute('haproxy', ['-cc', 'version_atleast(2.8.15)'])).code === 0;

/** Long enough for gzip. */
const text = 'half '.repeat(400);
const allKeys = { compress: true, sticky: true, headers: { 'X-Frame-Options': 'DENY' } };

/** `rpc.test` has an `h2c` route, so every HAProxy offers HTTP/2 there. */
async function shop(keys: object) {
  const rig = await Rig.up();
  const arrivals: string[] = [];
  const left: string[] = [];
  const serve = (request: http.IncomingMessage, response: http.ServerResponse) => {
    const { method, url = '' } = request;
    const die = () => (request.stream?.session ?? request.socket).destroy(new Error('killed'));
    arrivals.push(`${method} ${url}`);
    request.on('error', () => {});
    response.on('error', () => {}).on('close', () => left.push(url));
    response.setHeader('content-type', 'text/plain');
    if (url.includes('/cut/sized')) response.setHeader('content-length', 2 * text.length);
    if (url.includes('/die-early')) die();
    else if (url.includes('/die')) request.resume().on('end', die);
    else if (url.includes('/cut')) response.write(text, () => setTimeout(die, 50));
    else if (url.includes('/events')) response.write('data: 1\n\n');
    else if (!url.includes('/wait')) request.resume().on('end', () => response.end(text));
  };
  const plain = () => http.createServer(serve).on('clientError', (_, socket) => socket.destroy());
  const port = await listen(plain(), 0, '127.0.1.1');
  await listen(plain(), port, '127.0.1.2');
  const rpc = {
    ...keys,
    path: '/rpc',
    protocol: 'h2c',
    serviceId: 'rpc',
    port: await listen(http2.createServer(serve), 0, '127.0.1.3'),
  };
  expect(
    await rig.apply([rig.site('a.test', { port, ...keys }), rig.site('rpc.test', { port, ...keys }, rpc)], {
      web: [1, 2],
      rpc: [3],
    }),
  ).toEqual([]);

  /** Each request is its flags and URL. They share a connection, and each gives `STATUS EXIT-CODE`. */
  const curl = async (version: string, ...requests: string[]) => {
    const common = `${version} -sk --compressed --noproxy * --connect-to ::127.0.0.1:${rig.ports.https} -o /dev/null -w %{http_code}_%{exitcode},`;
    const { stdout } = await execute(
      'curl',
      requests
        .map((one) => `${common} ${one}`)
        .join(' --next ')
        .split(' '),
    );
    return stdout.replaceAll('_', ' ').split(',').slice(0, -1);
  };
  const count = (end: string) => arrivals.filter((line) => line.endsWith(end)).length;
  return { rig, curl, count, left };
}

async function overHttp2(rig: Rig, servername: string) {
  const client = http2.connect(`https://127.0.0.1:${rig.ports.https}`, { servername, ca: root.certPem });
  onTestFinished(() => client.destroy());
  await once(client, 'remoteSettings');
  return client;
}

describe.each(
  [
    ['an ordinary route', {}],
    ['a route with headers, compress and sticky', allKeys],
  ].slice(isAll ? 0 : -1),
)('%s', (_, keys) => {
  describe.each([
    ['--http1.1', 'https://a.test'],
    ['--http2', 'https://a.test'],
    ['--http2', 'https://rpc.test'],
    ['--http1.1', 'https://rpc.test/rpc'],
    ['--http2', 'https://rpc.test/rpc'],
  ])('curl %s %s', (version, base) => {
    /** Leaves kept connections on both sides of the proxy. */
    const warm = Array<string>(4).fill(`${base}/`);

    test('if its task dies, an unsafe request arrives once, a safe one twice, and both get 502', async () => {
      const { curl, count } = await shop(keys);
      const cases = Object.entries({
        '-d x': 1,
        '-X POST': 1,
        '-X PUT -d x': 1,
        '-X DELETE': 1,
        '-X GET -d x': 1,
        '-X GET': 2,
        '-I': 2,
        '-H accept:text/html -d x': 1,
        '-H accept:text/html': 2,
      });
      for (const before of [[], warm]) {
        for (const [at, [flags, arrivals]] of cases.entries()) {
          const path = `/die/${before.length}/${at}`;
          const seen = await curl(version, ...before, `${flags} ${base}${path}`);
          expect([seen, count(path)], `${flags} ${path}`).toEqual([[...before.map(() => '200 0'), '502 0'], arrivals]);
        }
      }
    });

    test('a large upload arrives once if its task dies', async () => {
      const { rig, curl, count } = await shop(keys);
      const file = join(rig.stateDir, 'upload');
      writeFileSync(file, Buffer.alloc(4_000_000));
      // HAProxy 2 may close without an answer while the body is on its way, and then curl begins again.
      for (const path of isVersion3 ? ['/die', '/die-early'] : ['/die']) {
        for (let round = 1; round <= 3; round++) {
          const seen = await curl(version, ...warm, `-H expect: --data-binary @${file} ${base}${path}`);
          expect([seen.at(-1).slice(0, 3), count(path)]).toEqual(['502', round]);
        }
      }
    });

    test('a cut answer is an error', async ({ skip }) => {
      skip(!hasHttp2 && version === '--http2' && base.includes('rpc'), 'HAProxy 2 cannot, as the manual says');
      const { curl, count } = await shop(keys);
      for (const flags of ['-X GET', '-d x'])
        expect((await curl(version, ...warm, `${flags} ${base}/cut`)).at(-1)).toMatch(/^\d+ [1-9]/);
      expect(count('/cut')).toBe(2);
    });

    test('so is one that is shorter than its length', async () => {
      const { curl } = await shop(keys);
      expect((await curl(version, ...warm, `${base}/cut/sized`)).at(-1)).toMatch(/^\d+ [1-9]/);
    });
  });

  test.skipIf(!hasBrowser()).each([[[]], [['--disable-http2']]])(
    'Chromium %j repeats nothing, and sees a cut',
    async (flags) => {
      const { rig, count } = await shop(keys);
      const resolver = '--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND';
      const browser = await launchBrowser([...flags, resolver, '--no-proxy-server', '--ignore-certificate-errors']);
      onTestFinished(() => browser.close());
      const page = await browser.newPage();
      const outcome = (path: string, method: string) =>
        page.evaluate(`Promise.all([1, 2, 3, 4].map((n) => fetch('/' + n).then((answer) => answer.text())))
      .then(() => fetch('${path}', { method: '${method}', body: ${method === 'POST' ? '"x"' : 'null'} }))
      .then((answer) => answer.text().then(() => answer.status)).catch(() => 'error')`);
      for (const host of ['a.test', 'rpc.test']) {
        await page.goto(`https://${host}:${rig.ports.https}/`);
        const isHttp2 = flags.length === 0 && (hasHttp2 || host === 'rpc.test');
        expect(await page.evaluate('performance.getEntries()[0].nextHopProtocol')).toBe(isHttp2 ? 'h2' : 'http/1.1');
        expect([await outcome(`/die/${host}`, 'POST'), count(`POST /die/${host}`)]).toEqual([502, 1]);
        expect([await outcome(`/die/${host}`, 'GET'), count(`GET /die/${host}`)]).toEqual([502, 2]);
        if (hasHttp2 || !isHttp2) expect(await outcome('/cut', 'GET')).toBe('error');
      }
    },
  );

  test('a task learns that its client has left, without writing to it', async () => {
    const { rig, count, left } = await shop(keys);
    for (const kind of ['/wait', '/events', '/rpc/wait']) {
      for (const method of ['GET', 'POST']) {
        const paths = [`${kind}/${method}/1`, `${kind}/${method}/2`];
        const request = rig
          .request(`https://rpc.test${paths[0]}`, { method })
          .on('error', () => {})
          .end();
        const client = await overHttp2(rig, 'rpc.test');
        client
          .request({ ':authority': 'rpc.test', ':path': paths[1], ':method': method })
          .on('error', () => {})
          .end();
        await expect.poll(() => paths.map((path) => count(` ${path}`))).toEqual([1, 1]);
        request.destroy();
        client.destroy();
        await expect.poll(() => left).toEqual(expect.arrayContaining(paths));
        expect(paths.map((path) => count(` ${path}`))).toEqual([1, 1]);
      }
    }
  });

  test('an upload over HTTP/2 may send 4 MiB in a round trip', async () => {
    const { rig } = await shop(keys);
    expect((await overHttp2(rig, 'rpc.test')).remoteSettings.initialWindowSize).toBe(4 * 1024 * 1024);
  });

  test('safe requests of one client share their connections to a task', async () => {
    const rig = await Rig.up();
    const server = http.createServer(({ socket }, response) => response.end(`${socket.remotePort}`));
    await rig.apply([rig.site('a.test', { ...keys, port: await listen(server, 0, '127.0.1.1') })]);
    const agent = new https.Agent({ keepAlive: true });
    const ports = new Set<string>();
    for (let round = 0; round < 50; round++) ports.add((await rig.ask('https://a.test', { agent })).body);
    expect(ports.size).toBeLessThan(25);
  });

  test('gRPC streams both ways, keeps the form of its errors, and is not repeated', async () => {
    const rig = await Rig.up();
    const grpc = { 'content-type': 'application/grpc' };
    const calls: string[] = [];
    const server = http2.createServer().on('stream', (stream, headers) => {
      stream.on('error', () => {});
      calls.push(headers[':path']);
      if (headers[':path'] === '/die')
        return stream.resume().on('end', () => stream.session.destroy(new Error('killed')));
      if (headers[':path'] === '/unknown') return stream.respond({ ...grpc, 'grpc-status': '12' }, { endStream: true });
      stream.respond(
        { ...grpc, 'x-te': headers['te'], 'content-length': 'onetwothree'.length },
        { waitForTrailers: true },
      );
      stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
      stream.on('data', (data) => (String(data) === 'bye' ? stream.end() : stream.write(data)));
    });
    await rig.apply([rig.site('a.test', { ...keys, protocol: 'h2c', port: await listen(server, 0, '127.0.1.1') })]);
    const client = await overHttp2(rig, 'a.test');
    const call = (path: string) =>
      client.request({ ...grpc, ':authority': 'a.test', ':method': 'POST', ':path': path, te: 'trailers' });
    const chat = call('/chat');
    expect((await once(chat, 'response'))[0]['x-te']).toBe('trailers');
    for (const word of ['one', 'two', 'three']) {
      chat.write(word);
      expect(String(await once(chat, 'data'))).toBe(word);
    }
    chat.resume().write('bye');
    expect((await once(chat, 'trailers'))[0]['grpc-status']).toBe('0');
    const [headers, flags] = await once(call('/unknown').end('x'), 'response');
    expect([headers['grpc-status'], flags & http2.constants.NGHTTP2_FLAG_END_STREAM]).toEqual(['12', 1]);
    expect((await once(call('/die').end('x'), 'response'))[0][':status']).toBe(502);
    expect(calls).toEqual(['/chat', '/unknown', '/die']);
  });
});
