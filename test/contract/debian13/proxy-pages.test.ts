/** The pages that a real HAProxy sends in place of a task, and those that follow an interim answer. */
import net from 'node:net';
import { expect, test } from 'vitest';
import { defaultErrorPage, errorPageBytesMax } from '../../../src/model/routes/proxy.ts';
import { execute } from '../../e2e/hosts.ts';
import { listen, Rig } from '../proxy-rig.ts';

const withPage = (html: string) => ({ page: Buffer.from(html).toString('base64') });

test("a route's error page stands for the proxy's 502, 503 and 504, and not for a task's own failure", async () => {
  const rig = await Rig.up(1_000);
  const page = withPage('<p>Bald\nzurück, 100%');
  await rig.apply([rig.site('a.test', page), rig.site('none.test', { ...page, serviceId: 'none' })]);
  const headers = { 'content-type': 'text/html; charset=utf-8', 'cache-control': 'no-store' };
  for (const [address, status, options] of [
    ['a.test/crash', 502, {}],
    ['a.test/crash', 502, { method: 'POST' }],
    ['a.test/crash', 502, { headers: { accept: 'text/html' } }],
    ['none.test', 503, {}],
    ['a.test/silent', 504, {}],
  ])
    expect(await rig.ask(`https://${address}`, options)).toMatchObject({
      status,
      headers,
      body: '<p>Bald zurück, 100%',
    });
  expect(await rig.echo('https://a.test/500')).toMatchObject({ task: 1 });
});

test('pages of the largest size are there from the start, and change in one process', async () => {
  const rig = await Rig.up();
  // Its line breaks make it as long as a page can get.
  const write = (name: string) => `${name}<pre>${'\n'.repeat(900)}`.padEnd(errorPageBytesMax, '.');
  let pids: readonly number[] | undefined;
  for (const release of ['old', 'new']) {
    const sites = [1, 2, 3, 4, 5].map((at) => rig.site(`s${at}.test`, withPage(write(release + at))));
    expect(await rig.apply([...sites, rig.site('a.test')], {})).toEqual([]);
    expect((await rig.ask('https://s4.test')).body).toBe(write(`${release}4`).replaceAll('\n', '&#10;'));
    pids ??= await rig.pids();
  }
  expect(await rig.pids()).toEqual(pids);
  expect(await rig.ask('https://a.test')).toMatchObject({ status: 503, body: defaultErrorPage });
});

test('a page that follows early hints is whole, and one that its task cuts is still an error', async () => {
  const rig = await Rig.up();
  const head = 'HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\nHTTP/1.1 200 OK\r\nContent-Type: text/html\r\n';
  const sized = `${head}Content-Length: 200000\r\n\r\n`;
  const chunk = `7d0\r\n${'x'.repeat(2_000)}\r\n`;
  const serve = (socket: net.Socket, path: string) => {
    if (path === '/sized') return socket.write(sized + 'x'.repeat(200_000));
    if (path === '/small') return socket.write(`${head}Content-Length: 2\r\n\r\nxx`);
    if (path === '/cut') return socket.end(sized + 'x'.repeat(2_000));
    socket.write(`${head}Transfer-Encoding: chunked\r\n\r\n${chunk}`);
    return setTimeout(() => socket.write(`${chunk}0\r\n\r\n`), 50);
  };
  const server = net.createServer((socket) =>
    socket.on('error', () => {}).on('data', (request) => serve(socket, `${request}`.split(' ')[1])),
  );
  const port = await listen(server, 0, '127.0.1.1');
  await rig.apply([rig.site('a.test', { port }), rig.site('gzip.test', { port, compress: true })]);
  for (const host of ['a.test', 'gzip.test']) {
    for (const version of ['--http1.1', '--http2']) {
      const flags = `${version} -sk --compressed -H accept:text/html --noproxy * --connect-to ::127.0.0.1:${rig.ports.https}`;
      const load = async (path: string) => {
        const { code, stdout } = await execute('curl', [...flags.split(' '), `https://${host}${path}`]);
        return code === 0 ? stdout.length : 'error';
      };
      const sizes = await Promise.all(['/sized', '/small', '/streamed', '/cut'].map(load));
      expect(sizes, `${host} ${version}`).toEqual([200_000, 2, 4_000, 'error']);
    }
  }
});
