/** What `headers` and `compress` do to the answers of a route. */
import { once } from 'node:events';
import http from 'node:http';
import { buffer } from 'node:stream/consumers';
import { createGunzip, gunzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { headerNames } from '../../../src/model/routes/headers.ts';
import { listen, Rig } from '../proxy-rig.ts';

const page = Array.from({ length: 8_000 }, (_, at) => `<p>${at}</p>`).join('');
const gzip = { 'accept-encoding': 'gzip, deflate, br' };

/** Its task answers with the status and the headers of the query. The test writes the answer to `/stream`. */
async function startSite(route: object) {
  const rig = await Rig.up();
  const streams: http.ServerResponse[] = [];
  const server = http.createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url, 'http://task');
    const { status = 200, ...headers } = Object.fromEntries(searchParams);
    response.statusCode = Number(status);
    response.setHeaders(new Map(Object.entries({ 'content-type': 'text/html; charset=utf-8', ...headers })));
    if (pathname === '/stream') streams.push(response);
    else response.end(pathname === '/small' ? 'small' : page);
  });
  const port = await listen(server, 0, '127.0.1.1');
  const sites = [
    rig.site('a.test', { port, ...route }, { port, path: '/other' }, { path: '/none', serviceId: 'none', ...route }),
    rig.site('plain.test', { port, secure: false, ...route }),
  ];
  expect(await rig.apply(sites)).toEqual([]);
  return { rig, streams };
}

test('each header arrives as it was written, up to the limit and beside a large answer', async () => {
  const odd = `'self' "a"; b, c|d\\ #e $HOME %[src] %20 :\t- € ü `;
  const headers = Object.fromEntries(headerNames.map((name) => [name, `${odd}${name}`.padEnd(184, 'x')]));
  const { rig } = await startSite({ headers, compress: true });
  for (const asked of [{}, gzip]) {
    const answer = await rig.ask('https://a.test/?server=own', { headers: asked });
    const read = (name: string) => [name, Buffer.from(`${answer.headers[name.toLowerCase()]}`, 'latin1').toString()];
    expect([answer.status, Object.fromEntries(headerNames.map(read))]).toEqual([200, headers]);
  }
  expect((await rig.ask('https://a.test/other?server=own')).headers).toMatchObject({ server: 'own' });
});

test("an empty value removes a header; the proxy's own answers get them, but not where they do harm", async () => {
  const headers = {
    Server: '',
    'X-Robots-Tag': '-',
    'Cache-Control': 'max-age=9',
    'Strict-Transport-Security': 'max-age=8',
  };
  const { rig } = await startSite({ headers });
  const read = async (url: string) => {
    const answer = await rig.ask(url);
    return [answer.status, ...Object.keys(headers).map((name) => answer.headers[name.toLowerCase()])];
  };
  expect(await read('https://a.test/?server=own')).toEqual([200, undefined, '-', 'max-age=9', 'max-age=8']);
  expect(await read('http://a.test/')).toEqual([308, undefined, '-', 'max-age=9', undefined]);
  expect(await read('https://a.test/none')).toEqual([503, undefined, '-', 'no-store', 'max-age=8']);
});

test('a failure gets a Cache-Control only if that keeps it out of caches', async () => {
  const rig = await Rig.up();
  const kept = ['no-store', 'max-age=9, No-Cache', 'private', 'max-age=0, must-revalidate'];
  for (const value of [...kept, 'public', 'private, max-age=9', 'max-age=0, s-maxage=9', '']) {
    await rig.apply([rig.site('a.test', { headers: { 'Cache-Control': value } })]);
    const { headers } = await rig.ask('https://a.test/500');
    expect(headers['cache-control'], value).toBe(kept.includes(value) ? value : undefined);
  }
});

test('text is compressed for a client that asks, and arrives whole', async () => {
  const { rig } = await startSite({ compress: true });
  const request = rig.request('https://a.test/?accept-ranges=bytes&etag=%221%22', { headers: gzip });
  const [response] = await once(request.end(), 'response');
  const body = await buffer(response);
  expect([body.length < page.length / 2, gunzipSync(body).toString() === page]).toEqual([true, true]);
  expect(response.headers).toMatchObject({
    'content-type': 'text/html; charset=utf-8',
    vary: 'Accept-Encoding',
    etag: 'W/"1"',
  });
  expect(response.headers['accept-ranges']).toBeUndefined();
  expect((await rig.ask('https://a.test/')).headers.vary).toBe('Accept-Encoding');
  const script = await rig.ask('https://a.test/?content-type=application/x-javascript', { headers: gzip });
  expect(script.headers['content-encoding']).toBe('gzip');
  for (const [path, headers = gzip] of [
    ['/', {}],
    ['/', { 'accept-encoding': 'gzip;q=0' }],
    ['/other'],
    ['/small'],
    ['/?status=206'],
    ['/?content-type=image/png'],
    ['/?content-type=text/event-stream'],
    ['/?content-encoding=br'],
    ['/?cache-control=no-transform'],
  ]) {
    const answer = await rig.ask(`https://a.test${path}`, { headers });
    expect([page, 'small'].includes(answer.body), path).toBe(true);
    expect(answer.headers['content-type']).toMatch(/^(text|image)\//);
  }
});

test('no piece of a stream waits for the next', async () => {
  const { rig, streams } = await startSite({ compress: true });
  for (const site of ['https://a.test', 'http://plain.test']) {
    for (const type of ['text/html', 'text/event-stream', 'application/json']) {
      let received = '';
      rig
        .request(`${site}/stream?content-type=${type}`, { headers: gzip })
        .end()
        .on('response', (response) => {
          const decoded = response.headers['content-encoding'] ? response.pipe(createGunzip()) : response;
          decoded.on('data', (piece) => (received += piece));
        });
      await expect.poll(() => streams).toHaveLength(1);
      const stream = streams.pop();
      for (const piece of ['one', page, 'three']) {
        received = '';
        stream.write(piece);
        await expect.poll(() => received.length).toBe(piece.length);
      }
      stream.end();
    }
  }
});

test('the three keys come and go under load, in one process, and a task sees nothing of them', async () => {
  const rig = await Rig.up();
  const apply = (route: object) => rig.apply([rig.site('a.test', route)], { web: [1, 2] });
  await apply({});
  const [pids, stop] = [await rig.pids(), rig.load('https://a.test')];
  for (const Server of ['one', undefined, 'two', 'three', undefined]) {
    expect(await apply(Server ? { headers: { Server }, compress: true, sticky: true } : {})).toEqual([]);
    const { headers, body } = await rig.ask('https://a.test');
    expect([headers.server, body.includes('tscluster')]).toEqual([Server, false]);
  }
  expect([await stop(), await rig.pids()]).toEqual([['200'], pids]);
});

test('at a shutdown, the check of balancers fails while routes still work, until another daemon starts', async () => {
  const rig = await Rig.up();
  await rig.part.announceShutdown(); // without a proxy, nothing waits for the clock
  rig.startDaemon();
  await rig.apply([rig.site('a.test')]);
  const read = async () => [await rig.status('http://a.test/.tscluster/up'), await rig.status('https://a.test')];
  expect(await read()).toEqual([200, 200]);
  let isOver = false;
  void rig.part.announceShutdown().then(() => (isOver = true));
  await expect.poll(read).toEqual([503, 200]);
  await rig.sync();
  expect([await read(), isOver]).toEqual([[503, 200], false]);
  await expect.poll(() => rig.tick().then(() => isOver)).toBe(true);
  await rig.part.close();
  rig.startDaemon();
  await rig.sync();
  expect(await read()).toEqual([200, 200]);
});

test('a redirect keeps the path, replaces it or leads to a URL, and no spelling changes its host', async () => {
  const rig = await Rig.up();
  const url = "https://c.test:8443/A%20b/?x[]=1&y=$'(*)+!@~#top";
  const to = (path: string, location: string) => ({ path, port: undefined, location });
  const routes = [to('', 'b.test/all'), to('/blog', 'b.test/news'), to('/w/x/y/z', 'b.test/'), to('/chat', url)];
  expect(
    await rig.apply([rig.site('a.test', ...routes, { path: '/kept', port: undefined, redirect: 'b.test' })]),
  ).toEqual([]);
  for (const [path, location] of [
    ['/kept/a?x=1', 'https://b.test/kept/a?x=1'],
    ['/a?x=1', 'https://b.test/all/a?x=1'],
    ['/blog/a%20b/?x=/1', 'https://b.test/news/a%20b/?x=/1'],
    ['/blog', 'https://b.test/news'],
    ['/blog?x=/1', 'https://b.test/news?x=/1'],
    ['/w/x/y/z/a', 'https://b.test/a'],
    ['/chat/a?x=1', url],
  ])
    expect(await rig.ask(`https://a.test${path}`), path).toMatchObject({
      status: 308,
      headers: { location, 'cache-control': 'no-cache' },
    });
  for (const path of ['/w/x/y/z//c.test', '/w/x/y/z%2F@c.test', '/w/x/y/z;@c.test', '/w%2Fx/y/z/@c.test', '//w/x/y/z'])
    expect(new URL((await rig.ask(`https://a.test${path}`)).headers.location).host, path).toBe('b.test');
});
