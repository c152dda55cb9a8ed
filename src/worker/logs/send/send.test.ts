import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer as createTlsServer } from 'node:tls';
import { gunzipSync } from 'node:zlib';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import type { Clock } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { silentLog } from '../../../lib/log.ts';
import { realClock, realRandom } from '../../../lib/real.ts';
import { expandTag, type LogFacts, logTarget } from '../../../model/values/log-targets.ts';
import { Outbound } from '../../outbound/outbound.ts';
import { localhost, serve, startProxy, testCa } from '../../outbound/testing/servers.ts';
import { assignedTask } from '../../testing/tasks.ts';
import type { StoredLine } from '../line.ts';
import { TaskLog } from '../task-log.ts';
import { Forwarder } from './forwarder.ts';
import { LogForwarding } from './index.ts';
import type { LogSender } from './sender.ts';
import { createSender, datagrams } from './senders.ts';

const facts: LogFacts = {
  ID: 'c0ffee',
  FullID: 'c0ffeec0ffee',
  Name: 'web.1.t1',
  Command: 'run',
  Hostname: 'n1',
  DaemonName: 'docker',
  ImageID: 'd1',
  ImageFullID: 'sha256:d1',
  ImageName: 'web:1',
  ContainerLabels: { tier: 'front' },
  Service: { ID: 's1', Name: 'web', Labels: {} },
  Node: { ID: 'n1', Hostname: 'n1', Platform: { Architecture: 'x86_64', OS: 'linux' } },
  Task: { ID: 't1', Name: 'web.1.t1', Slot: '1' },
};
const line = (log: string, stream: StoredLine['stream'] = 'stdout'): StoredLine => ({
  log,
  stream,
  time: '2026-03-04T05:06:07.123456789Z',
  end: 0,
});

/** Sends the lines to 127.0.0.1:`port`. */
async function deliver(
  name: string,
  Options: Record<string, string>,
  lines: readonly StoredLine[],
  outbound = new Outbound({ clock: realClock }),
): Promise<void> {
  const target = logTarget({ Name: name, Options });
  if (target === undefined) throw new Error('no target');
  const sender = createSender(target, { facts, variables: ['MODE=a=b'], outbound, random: realRandom });
  await sender.send(lines, new AbortController().signal).finally(() => sender.close());
}

/** The next `count` datagrams to `port`. */
async function udpServer(count: number) {
  const socket = createSocket('udp4');
  socket.bind(0, '127.0.0.1');
  await once(socket, 'listening');
  onTestFinished(() => void socket.close());
  const got: Buffer[] = [];
  const received = new Promise<readonly Buffer[]>((resolve) => {
    socket.on('message', (data) => {
      if (got.push(data) === count) resolve(got);
    });
  });
  return { port: socket.address().port, received };
}

/** What one connection sent until its end. */
async function tcpServer(answer: (data: Buffer) => Buffer | undefined = () => undefined) {
  const server = createServer();
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  const received = new Promise<Buffer>((resolve) => {
    server.once('connection', (socket) => {
      const got: Buffer[] = [];
      socket.on('error', () => {});
      socket.on('close', () => resolve(Buffer.concat(got)));
      socket.on('data', (data) => {
        got.push(data);
        const reply = answer(data);
        if (reply !== undefined) socket.write(reply);
      });
    });
  });
  return { port: (server.address() as AddressInfo).port, received };
}

test.each([
  ['{{upper .Name | lower | title}}', 'Web.1.T1'],
  ['{{index (split .ImageName ":") 1}}/{{index (split .ImageName ":") 2}}', '1/'],
  ['{{join (split .Name ".") "-"}}{{pad (truncate .ID 2) 1 0}}', 'web-1-t1 c0'],
  ['{{json .ContainerLabels}}', '{"tier":"front"}'],
  [`{{.ID${' | json'.repeat(40)} | len}}`, '1024'],
])("a tag may use Docker's functions: %s", (tag, expected) => {
  expect(logTarget({ Name: 'fluentd', Options: { tag } })).toMatchObject({ tag });
  expect(expandTag(tag, facts)).toBe(expected);
});

describe('what arrives at a log server', () => {
  test('syslog: a line that no datagram can carry arrives in pieces', async () => {
    const { port, received } = await udpServer(2);
    await deliver('syslog', { 'syslog-address': `udp://127.0.0.1:${port}` }, [line(`${'x'.repeat(70_000)}\n`)]);
    expect((await received).map((one) => /x+$/.exec(String(one))?.[0].length)).toEqual([60_000, 10_000]);
  });

  test('gelf: a line that needs too many chunks arrives in pieces', async () => {
    const { port, received } = await udpServer(20);
    const options = { 'gelf-address': `udp://127.0.0.1:${port}`, 'gelf-compression-type': 'none' };
    await deliver('gelf', options, [line(`${'x'.repeat(200_000)}\n`)]);
    expect(
      Buffer.concat(await received)
        .toString()
        .match(/short_message/g)?.length,
    ).toBeGreaterThan(1);
  });

  test('syslog: a datagram for each line, errors as such, nothing for empty lines', async () => {
    const { port, received } = await udpServer(2);
    const options = { 'syslog-address': `udp://127.0.0.1:${port}`, 'syslog-format': 'rfc5424micro', tag: '{{.Name}}' };
    await deliver('syslog', options, [line('one\n'), line('\n'), line('two\n', 'stderr')]);
    const rest = `1 2026-03-04T05:06:07.123456Z n1 web.1.t1 ${process.pid} web.1.t1 -`;
    expect((await received).map(String)).toEqual([`<30>${rest} one`, `<27>${rest} two`]);
  });

  test('syslog over TCP: a line each', async () => {
    const { port, received } = await tcpServer();
    const options = { 'syslog-address': `tcp://127.0.0.1:${port}`, 'syslog-facility': 'local0' };
    await deliver('syslog', options, [line('one\n'), line('two')]);
    const start = String.raw`<134>Mar  \d \d\d:\d6:07 c0ffee\[\d+\]: `;
    expect(String(await received)).toMatch(new RegExp(`^${start}one\n${start}two\n$`));
  });

  test('gelf: compressed JSON with the labels and variables that were asked for', async () => {
    const { port, received } = await udpServer(1);
    await deliver('gelf', { 'gelf-address': `udp://127.0.0.1:${port}`, labels: 'tier,none', env: 'MODE' }, [
      line('one\n'),
    ]);
    const [data = Buffer.alloc(0)] = await received;
    expect(JSON.parse(String(gunzipSync(data)))).toEqual({
      version: '1.1',
      host: 'n1',
      short_message: 'one',
      timestamp: 1772600767.123,
      level: 6,
      _container_id: 'c0ffeec0ffee',
      _container_name: 'web.1.t1',
      _image_id: 'sha256:d1',
      _image_name: 'web:1',
      _command: 'run',
      _tag: 'c0ffee',
      _tier: 'front',
      _MODE: 'a=b',
    });
  });

  test('gelf: a long message comes in numbered chunks that join to the whole; one beyond 128 does not', () => {
    const data = Buffer.from(realRandom.bytes(5_000));
    const parts = datagrams(data, realRandom);
    expect(parts.map((part) => [part.readUInt16BE(0), part[10], part[11]])).toEqual(
      [0, 1, 2, 3].map((at) => [0x1e0f, at, 4]),
    );
    expect(Buffer.concat(parts.map((part) => part.subarray(12))).equals(data)).toBe(true);
    expect(datagrams(Buffer.alloc(200_000), realRandom)).toEqual([]);
  });

  test('fluentd: one message in forward mode, done when the server acknowledges it', async () => {
    const chunkOf = (data: Buffer) => data.subarray(-24);
    const { port, received } = await tcpServer((data) =>
      Buffer.concat([Buffer.from('\x81\xa3ack\xb8', 'latin1'), chunkOf(data)]),
    );
    const options = { 'fluentd-address': `127.0.0.1:${port}`, 'fluentd-request-ack': 'true', tag: 't' };
    await deliver('fluentd', options, [line('one\n')]);
    const data = await received;
    expect(data.subarray(0, 11).toString('hex')).toBe('93a1749192ce69a7bdbf84');
    expect(String(data)).toMatch(/container_id.c0ffeec0ffee.container_name.\/web\.1\.t1.source.stdout.log.one/);
  });

  test('loki: a stream for each output, whose labels are the same for every task of a slot', async () => {
    const requests: string[] = [];
    const server = createHttpServer((request, response) => {
      request.on('data', (data) => requests.push(String(data)));
      request.on('end', () => response.writeHead(requests.length === 1 ? 204 : 400).end('too old\n'));
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    onTestFinished(() => void server.close());
    const options = {
      'loki-url': `http://127.0.0.1:${(server.address() as AddressInfo).port}/loki/api/v1/push`,
      'loki-external-labels': 'job=x',
    };
    await deliver('loki', options, [line('one\n'), line('two\n', 'stderr')]);
    const labels = { host: 'n1', swarm_service: 'web', container_name: 'web.1', job: 'x' };
    expect(JSON.parse(requests[0] ?? '')).toEqual({
      streams: [
        { stream: { ...labels, source: 'stdout' }, values: [['1772600767123456789', 'one']] },
        { stream: { ...labels, source: 'stderr' }, values: [['1772600767123456789', 'two']] },
      ],
    });
    await expect(deliver('loki', options, [line('one\n')])).rejects.toMatchObject({
      kind: 'invalid',
      message: '400 too old',
    });
  });

  test('loki: credentials in the URL become a header, labels are templates, and a 401 loses nothing', async () => {
    const seen: unknown[] = [];
    const server = createHttpServer((request, response) => {
      request.on('data', (data) => seen.push(request.headers.authorization, String(data)));
      request.on('end', () => response.writeHead(401).write('no')); // an answer without end
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    onTestFinished(() => void server.close());
    const url = `http://me:a%40b@127.0.0.1:${(server.address() as AddressInfo).port}/push`;
    const sent = deliver('loki', { 'loki-url': url, 'loki-external-labels': 'on={{.Hostname}}' }, [line('one\n')]);
    await expect(sent).rejects.toMatchObject({ kind: 'unavailable', message: '401 no' });
    expect(seen).toEqual([`Basic ${btoa('me:a@b')}`, expect.stringContaining('"on":"n1"')]);
  });

  test('a server that is not there is an error with its reason', async () => {
    const gone = deliver('fluentd', { 'fluentd-address': '127.0.0.1:2' }, [line('one\n')]);
    await expect(gone).rejects.toThrow('ECONNREFUSED');
    await expect(deliver('loki', { 'loki-url': 'http://127.0.0.1:2' }, [line('one\n')])).rejects.toThrow('127.0.0.1:2');
  });
});

describe('reaching a log server', () => {
  const lines = [line('one\n')];
  const dualStack = new Outbound({ clock: realClock, lookup: async () => ['::1', '127.0.0.1'] });

  test('a name whose first address is IPv6 reaches a server that listens on IPv4', async () => {
    const [tcp, udp] = [await tcpServer(), await udpServer(1)];
    await deliver('fluentd', { 'fluentd-address': `localhost:${tcp.port}` }, lines, dualStack);
    expect(String(await tcp.received)).toContain('one');
    await deliver('syslog', { 'syslog-address': `udp://localhost:${udp.port}` }, lines, dualStack);
    expect(String(await udp.received)).toContain('one');
  });

  test.each([
    ['syslog', 'syslog-address', 'tcp+tls'],
    ['fluentd', 'fluentd-address', 'tls'],
  ])("%s over TLS trusts the system's CAs, and uses no proxy", async (driver, option, scheme) => {
    const [ca, proxy] = [testCa(), await startProxy()];
    let got = '';
    const server = createTlsServer(ca.issue('logs.test'), (socket) => {
      socket.on('error', () => {}).on('data', (data) => (got += data));
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    onTestFinished(() => void server.close());
    const options = { [option]: `${scheme}://logs.test:${(server.address() as AddressInfo).port}` };
    const env = { SSL_CERT_FILE: ca.systemFile, HTTPS_PROXY: proxy.url };
    const outbound = new Outbound({ clock: realClock, lookup: localhost, env });
    await expect(deliver(driver, options, lines, outbound)).rejects.toThrow('unable to verify');
    ca.install();
    await deliver(driver, options, lines, outbound);
    await expect.poll(() => got).toContain('one');
    expect(proxy.seen).toEqual([]);
  });

  test("loki goes through the proxy and trusts the system's CAs; its password follows no redirect away", async () => {
    const [ca, proxy] = [testCa(), await startProxy()];
    ca.install();
    const other = await serve('other.test', () => [204], ca.issue('other.test'));
    const loki = await serve('loki.test', () => [307, '', { location: other.url }], ca.issue('loki.test'));
    const env = { SSL_CERT_FILE: ca.systemFile, HTTPS_PROXY: proxy.url };
    const outbound = new Outbound({ clock: realClock, lookup: localhost, env });
    await deliver('loki', { 'loki-url': `https://me:pw@${loki.host}/push` }, lines, outbound);
    expect(proxy.seen).toEqual([`CONNECT ${loki.host}`, `CONNECT ${other.host}`]);
    expect(loki.seen).toMatchObject([{ authorization: `Basic ${btoa('me:pw')}` }]);
    expect(other.seen).toMatchObject([{ authorization: undefined, body: expect.stringContaining('"one"') }]);
  });
});

describe('a log on its way', () => {
  let directory: string;
  let log: TaskLog;
  const problems: string[] = [];
  /** Tries again at once. */
  const clock: Clock = {
    now: () => realClock.now(),
    monotonic: () => realClock.monotonic(),
    defer: (run) => realClock.defer(run),
    timer: (delayMs, run) => realClock.timer(delayMs <= 1_000 ? 5 : delayMs, run),
  };
  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'tsc-send-'));
    log = new TaskLog({
      directory: join(directory, 'log'),
      clock: realClock,
      log: silentLog,
      fileBytesMax: 2_000,
      filesMax: 2,
    });
    await log.open();
    problems.length = 0;
  });
  afterEach(async () => {
    await log.close();
    rmSync(directory, { recursive: true });
  });

  /** Takes lines after `failures`, and says when it has `last`. */
  function server(last: string, failures: readonly Error[] = []) {
    const left = [...failures];
    const got: string[] = [];
    let arrived = () => {};
    const complete = new Promise<void>((resolve) => {
      arrived = resolve;
    });
    const sender: LogSender = {
      close() {},
      async send(lines) {
        const failure = left.shift();
        if (failure !== undefined) throw failure;
        got.push(...lines.map((one) => one.log));
        if (got.includes(last)) arrived();
      },
    };
    return { got, complete, sender };
  }
  const forward = (sender: LogSender) =>
    new Forwarder({
      log,
      sender,
      path: join(directory, 'sent'),
      driver: 'loki',
      clock,
      random: realRandom,
      warn() {},
      onProblem: (message) => problems.push(message),
    });

  test('waits for a server that is away, and the next forwarder goes on where this one stopped', async () => {
    appendFileSync(join(directory, 'log/stdout'), 'one\n');
    const first = server('two\n', [new ClusterError('unavailable', 'away')]);
    const forwarder = forward(first.sender);
    appendFileSync(join(directory, 'log/stderr'), 'two\n');
    await first.complete;
    await forwarder.stop();
    expect(first.got.toSorted()).toEqual(['one\n', 'two\n']);
    expect(problems).toEqual(
      expect.arrayContaining([expect.stringContaining('does not take the log: away: it is kept')]),
    );
    expect(problems.at(-1)).toBe('');
    expect(JSON.parse(readFileSync(join(directory, 'sent'), 'utf8'))).toEqual({ stdout: 4, stderr: 4 });

    appendFileSync(join(directory, 'log/stdout'), 'three');
    const second = server('three');
    const next = forward(second.sender);
    await log.finish();
    await second.complete;
    await next.stop(1_000);
    expect(second.got).toEqual(['three']);
    expect(next.unsentBytes).toBe(0);
  });

  test('new lines are sent although a power cut has left the position beyond the log', async () => {
    appendFileSync(join(directory, 'sent'), '{"stdout":6,"stderr":0}');
    const { sender, complete, got } = server('two\n');
    const forwarder = forward(sender);
    appendFileSync(join(directory, 'log/stdout'), 'one\ntwo\n');
    await complete;
    await forwarder.stop();
    expect(got).toEqual(['one\n', 'two\n']);
  });

  test('lines that the server never accepts are passed over; a removed task does not wait for a dead server', async () => {
    appendFileSync(join(directory, 'log/stdout'), 'bad\n');
    const { got, complete, sender } = server('good\n', [new ClusterError('invalid', '400 too old')]);
    const forwarder = forward(sender);
    await expect.poll(() => problems).toContain('the loki server refuses lines: 400 too old');
    appendFileSync(join(directory, 'log/stdout'), 'good\n');
    await complete;
    await forwarder.stop();
    expect(got).toEqual(['good\n']);

    appendFileSync(join(directory, 'log/stdout'), 'more\n');
    const silent = forward({ close() {}, send: () => new Promise(() => {}) });
    await silent.stop(1);
  });

  test('the unsent lines of removed tasks are added up and reported for an hour', async () => {
    let expire = () => {};
    const timer: Clock['timer'] = (delayMs, run) => {
      if (delayMs === 3600_000) expire = run;
      return realClock.timer(delayMs <= 3_000 ? 5 : delayMs, run);
    };
    const node = { hostname: 'n1', platform: { architecture: 'x86_64', os: 'linux' } };
    const forwarding = new LogForwarding({ clock: { ...clock, timer }, random: realRandom, log: silentLog, node });
    onTestFinished(() => forwarding.stop());
    appendFileSync(join(directory, 'log/stdout'), 'one\n');
    await log.finish();
    const LogDriver = { Name: 'fluentd', Options: { 'fluentd-address': '127.0.0.1:2' } };
    for (const id of ['t1', 't2']) {
      const task = assignedTask(id, { serviceId: 's1', spec: { ContainerSpec: { Image: 'web' }, LogDriver } });
      forwarding.start(task, log, join(directory, id));
      await forwarding.forget(id);
    }
    expect(forwarding.problems()).toEqual([{ serviceId: 's1', message: expect.stringContaining(': 8 bytes of') }]);
    expire();
    expect(forwarding.problems()).toEqual([]);
  });

  test('says how much was rotated away before the server took it', async () => {
    for (let at = 0; at < 100; at++) {
      appendFileSync(join(directory, 'log/stdout'), `line ${at}\n`);
      if (at % 10 === 9) await expect.poll(() => readFileSync(log.files.getPath(0), 'utf8')).toContain(`line ${at}\\n`);
    }
    await log.finish();
    const { got, complete, sender } = server('line 99\n');
    const forwarder = forward(sender);
    await complete;
    await expect.poll(() => problems.at(-1)).toMatch(/^\d+ bytes of the log were rotated away/);
    await forwarder.stop(1_000);
    const lost = Number.parseInt(problems.findLast((text) => text !== '') ?? '', 10);
    expect(lost + got.join('').length).toBe(Array.from({ length: 100 }, (_, at) => `line ${at}\n`).join('').length);
  });
});
