import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { request } from 'node:http';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Dockerode from 'dockerode';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { demultiplex } from '../../client/streams.ts';
import { type Log, silentLog } from '../../lib/log.ts';
import { TaskState } from '../../model/task-state.ts';
import { createApi, listen } from '../index.ts';
import { runContainer, taskId } from '../testing/container.ts';
import { TestApi } from '../testing/fake-node.ts';

let folder: string;
let socketPath: string;
let api: TestApi;
let app: ReturnType<typeof createApi>;
let records: readonly object[];

beforeEach(async () => {
  // The commands of an earlier test may still end, and log that.
  const own: object[] = [];
  const log: Log = { ...silentLog, info: (message, fields) => own.push({ message, ...fields }) };
  records = own;
  folder = await mkdtemp(join(tmpdir(), 'exec-'));
  socketPath = join(folder, 'api.sock');
  api = await TestApi.make();
  await runContainer(api);
  app = createApi({ node: api.node, clock: api.node.clock, log, version: '0.1.0' });
  await listen(app, socketPath);
});

afterEach(async () => {
  await app.close();
  await rm(folder, { recursive: true });
});

function post(path: string, body: object, headers = {}) {
  const text = JSON.stringify(body);
  const all = { 'content-type': 'application/json', 'content-length': text.length, ...headers };
  const sent = request({ socketPath, method: 'POST', path: `/v1.50${path}`, headers: all });
  sent.end(text);
  return sent;
}

async function answerOf(sent: ReturnType<typeof post>) {
  const [response] = await once(sent, 'response');
  const text = Buffer.concat(await response.toArray()).toString();
  return { status: response.statusCode as number, body: text === '' ? {} : JSON.parse(text), text };
}

async function create(Cmd: readonly string[], more: object = {}): Promise<string> {
  const { status, body } = await answerOf(
    post('/containers/web.1/exec', { Cmd, AttachStdout: true, AttachStderr: true, ...more }),
  );
  expect([status, body]).toEqual([201, { Id: expect.stringMatching(/^[0-9a-f]{64}$/) }]);
  return body.Id as string;
}

/** As Docker's client starts it: it takes the connection over. */
async function start(id: string, body: object = {}) {
  const sent = post(`/exec/${id}/start`, body, { connection: 'Upgrade', upgrade: 'tcp' });
  const [response, socket, head] = (await once(sent, 'upgrade')) as [{ headers: object }, Socket, Buffer];
  socket.unshift(head);
  const text = async () => Buffer.concat(await socket.toArray()).toString('latin1');
  return { headers: response.headers, socket, text };
}

const stateOf = async (id: string) => JSON.parse((await app.inject(`/exec/${id}/json`)).payload);

describe('a command in a container', () => {
  test('has its output in frames, and its exit code when that has ended; a client that sends nothing stays', async () => {
    const id = await create(['sh', '-c', 'sleep 0.05; echo out; echo err >&2; exit 3']);
    const { headers, socket, text } = await start(id);
    socket.end(); // Docker's client does so at once without -i
    expect(headers).toMatchObject({ 'content-type': 'application/vnd.docker.multiplexed-stream' });
    expect(await text()).toBe('\x01\0\0\0\0\0\0\x04out\n\x02\0\0\0\0\0\0\x04err\n');
    expect(await stateOf(id)).toMatchObject({ Running: false, ExitCode: 3, ContainerID: expect.any(String) });
  });

  test.each([
    [{ AttachStdout: true, AttachStderr: false }, '\x01\0\0\0\0\0\0\x04out\n'],
    [{ AttachStdout: false, AttachStderr: true }, '\x02\0\0\0\0\0\0\x04err\n'],
  ])('sends only the stream that is attached: %j', async (attached, output) => {
    const id = await create(['sh', '-c', 'echo out; echo err >&2'], attached);
    expect(await (await start(id)).text()).toBe(output);
    expect(await stateOf(id)).toMatchObject({ OpenStdout: attached.AttachStdout, OpenStderr: attached.AttachStderr });
  });

  test('gets all of its input and the end of it', async () => {
    const id = await create(['cat'], { AttachStdin: true, Tty: true });
    const { headers, socket } = await start(id);
    expect(headers).toMatchObject({ 'content-type': 'application/vnd.docker.raw-stream' });
    socket.write('hello');
    const [chunk] = await once(socket, 'data');
    expect(String(chunk)).toBe('hello');
    socket.destroy();
    const other = await create(['cat'], { AttachStdin: true });
    const piped = await start(other);
    const sent = 'x'.repeat(3_000_000);
    piped.socket.end(sent);
    let received = 0;
    for await (const { payload } of demultiplex(piped.socket)) received += payload.length;
    expect(received).toBe(sent.length);
  });

  test('goes on when the client types its DetachKeys, which count only on a terminal', async () => {
    const keys = { AttachStdin: true, DetachKeys: 'ctrl-x,q' };
    const id = await create(['sleep', '100'], { ...keys, Tty: true });
    const { socket, text } = await start(id);
    socket.write('\x18q');
    expect(await text()).toBe('');
    expect(await stateOf(id)).toMatchObject({ Running: true, DetachKeys: btoa('\x18q') });
    const piped = await start(await create(['cat'], keys));
    piped.socket.end('\x18q');
    expect(await piped.text()).toContain('\x18q');
    const refused = await answerOf(post('/containers/web.1/exec', { Cmd: ['sh'], DetachKeys: 'ctrl-xy' }));
    expect([refused.status, refused.body.message]).toEqual([400, expect.stringContaining('"ctrl-xy"')]);
  });

  test('that cannot start says so where Docker shows it', async () => {
    const id = await create(['nope']);
    expect(await (await start(id)).text()).toMatch(/exec: "nope": executable file not found in \$PATH/);
    expect(await stateOf(id)).toMatchObject({ ExitCode: 126 });
  });

  test('runs alone when it is detached, and its exit code is known', async () => {
    const id = await create(['sh', '-c', 'exit 4'], { AttachStdout: false, AttachStderr: false });
    expect((await answerOf(post(`/exec/${id}/start`, { Detach: true }))).status).toBe(200);
    while ((await stateOf(id)).Running === true) await new Promise((resolve) => setImmediate(resolve));
    expect((await stateOf(id)).ExitCode).toBe(4);
    const bad = await create(['nope']);
    expect(await answerOf(post(`/exec/${bad}/start`, { Detach: true }))).toMatchObject({ status: 400 });
  });

  test('still starts after many silent commands have lost their clients', async () => {
    for (let count = 0; count < 80; count++) {
      const { socket } = await start(await create(['sleep', '1000']));
      await once(socket.end(), 'finish');
      await api.node.clock.advance(2_000);
      socket.destroy();
    }
    expect(await (await start(await create(['echo', 'hi']))).text()).toContain('hi');
  });

  test('is recorded: who and what, neither input nor environment', async () => {
    const id = await create(['sh', '-c', 'exit 0\n'], { Env: ['PASSWORD=secret'] });
    await (await start(id)).text();
    const { payload } = await app.inject(`/events?until=${api.node.clock.now() / 1000}`);
    expect(
      payload
        .trim()
        .split('\n')
        .slice(-2)
        .map((line) => JSON.parse(line)),
    ).toMatchObject([
      {
        Action: 'exec_start: sh -c exit 0\\u000a',
        Actor: { Attributes: { by: 'socket@host-1', name: 'web.1', execID: id } },
      },
      { Action: 'exec_die', Actor: { Attributes: { exitCode: '0' } } },
    ]);
    expect(records).toHaveLength(2);
    expect(payload + JSON.stringify(records)).not.toContain('secret');
  });

  test.each([
    [['true', '-pSECRET'], 'true'],
    [['true -pSECRET'], 'true'],
    [['PW=SECRET', 'true'], 'PW'],
  ])("of %j leaves only its program in the daemon's log", async (command, program) => {
    await (await start(await create(command))).text();
    expect(records[0]).toMatchObject({ action: `exec_start: ${program}` });
    expect(JSON.stringify(records)).not.toContain('SECRET');
  });

  test.each([
    ['/containers/nope/exec', { Cmd: ['a'] }, 404, 'No such container: nope'],
    ['/containers/web/exec', {}, 400, 'No exec command specified'],
    ['/exec/abc/start', {}, 404, 'No such exec instance: abc'],
    ['/exec/abc/resize?h=1&w=1', {}, 404, 'No such exec instance: abc'],
  ])('POST %s with %j is %i', async (path, body, status, message) => {
    expect(await answerOf(post(path, body))).toMatchObject({ status, body: { message } });
    if (path.endsWith('start'))
      expect(await answerOf(post(path, body, { connection: 'Upgrade', upgrade: 'tcp' }))).toMatchObject({ status });
  });

  test('is refused in a container that has ended, and when the node does not answer', async () => {
    api.node.openStream = new TestApi().node.openStream;
    const { status, body } = await answerOf(post('/containers/web/exec', { Cmd: ['true'] }));
    expect([status, body.message]).toEqual([504, 'node host-1 does not answer']);
    await api.node.store.transact((tx) => {
      const task = tx.get('task', taskId) ?? expect.fail();
      tx.update('task', { ...task, status: { ...task.status, state: TaskState.failed } });
    });
    expect(await answerOf(post('/containers/web/exec', { Cmd: ['true'] }))).toMatchObject({
      status: 409,
      body: { message: expect.stringMatching(/^Container [0-9a-f]{64} is not running: /) },
    });
  });
});

describe('an upgrade whose body comes after its headers', () => {
  const body = '{"Tty":false}';
  async function sendHeaders(id: string): Promise<Socket> {
    const socket = connect(socketPath);
    const headers = ['Host: api', 'Connection: Upgrade', 'Upgrade: tcp', 'Content-Type: application/json'];
    const lines = [`POST /exec/${id}/start HTTP/1.1`, ...headers, `Content-Length: ${body.length}`];
    socket.write(`${lines.join('\r\n')}\r\n\r\n`);
    await once(app.server, 'upgrade');
    return socket;
  }
  const readAll = async (socket: Socket) => Buffer.concat(await socket.toArray()).toString('latin1');

  test('runs its command, whose input is what follows the body', async () => {
    const socket = await sendHeaders(await create(['cat'], { AttachStdin: true }));
    const [head, output] = (await readAll(socket.end(`${body}hello`))).split('\r\n\r\n');
    expect([head, output]).toEqual([expect.stringMatching(/^HTTP\/1.1 101 /), '\x01\0\0\0\0\0\0\x05hello']);
  });

  test('gets its refusal', async () => {
    const socket = await sendHeaders('unknown');
    socket.write(body);
    expect(await readAll(socket)).toMatch(/^HTTP\/1.1 404 /);
  });

  test('starts nothing if that body breaks off', async () => {
    const id = await create(['echo', 'hi']);
    const socket = await sendHeaders(id);
    expect(await readAll(socket.end(body.slice(0, 3)))).not.toContain('UPGRADED');
    expect(await (await start(id)).text()).toContain('hi');
  });
});

test('another request that asks for an upgrade gets its answer as ever', async () => {
  const sent = request({ socketPath, path: '/v1.50/services', headers: { connection: 'Upgrade', upgrade: 'h2c' } });
  sent.end();
  expect(await answerOf(sent)).toMatchObject({ status: 200, body: [{ Spec: { Name: 'web' } }] });
});

test('the API closes although a command runs', async () => {
  const { socket } = await start(await create(['sleep', '1000']));
  const closed = once(socket.resume(), 'close');
  await app.close();
  await closed;
});

test.each([true, false])('dockerode runs commands (it takes the connection over: %s)', async (hijack) => {
  const docker = new Dockerode({ socketPath });
  const exec = await docker.getContainer('web').exec({ Cmd: ['echo', 'hi'], AttachStdout: true, AttachStderr: true });
  const stream = await exec.start({ hijack });
  const chunks: Buffer[] = [];
  stream.on('data', (chunk: Buffer) => chunks.push(chunk));
  await once(stream, 'end');
  expect(Buffer.concat(chunks).subarray(8).toString()).toBe('hi\n');
  expect((await exec.inspect()).ExitCode).toBe(0);
});
