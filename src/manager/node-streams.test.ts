import { describe, expect, test } from 'vitest';
import { ByteStream, channels, type Frame } from '../lib/byte-stream.ts';
import { silentLog } from '../lib/log.ts';
import { seededRandom } from '../lib/random.ts';
import type { Duplex } from '../lib/stream.ts';
import { memoryDuplex } from '../lib/testing/memory-duplex.ts';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import type { ExecRequest, FromNode, NodeStream, ToNode } from '../model/messages/node-stream.ts';
import { nodeStreamsMax } from '../model/messages/node-stream.ts';
import type { Dialer, Peer } from '../rpc/port.ts';
import { ManagerStreams } from '../worker/agent/manager-streams.ts';
import { MemoryExecutor } from '../worker/executor/memory.ts';
import { assignedTask } from '../worker/testing/tasks.ts';
import { NodeStreams } from './node-streams.ts';
import { createStore } from './store/store.ts';

const { signal } = new AbortController();
const identity = { nodeId: 'n1', role: 'worker', clusterId: 'c' } as const;
const request: Omit<ExecRequest, 'args'> = {
  kind: 'exec',
  taskId: 't1',
  env: [],
  user: '',
  directory: '',
  privileged: false,
  terminal: false,
  input: true,
  output: true,
};

/** A manager, and a node with a running container. */
async function setUp() {
  const clock = new VirtualClock();
  const random = seededRandom(1);
  const executor = new MemoryExecutor({ clock, random });
  const controller = executor.controller(assignedTask('t1'), { secret: () => undefined, config: () => undefined });
  await clock.settle(controller.prepare(signal).then(() => controller.start(signal)));
  let dialled = 0;
  const openStream = (): Duplex<Frame<FromNode>, Frame<ToNode>> => {
    const { left, right } = memoryDuplex<Frame<FromNode>, Frame<ToNode>>(clock);
    manager.accept(right, identity);
    return left;
  };
  const dial = () => {
    dialled += 1;
    return { openStream, close: () => {} } as unknown as Peer;
  };
  const dialer: Dialer = { dial };
  const node = new ManagerStreams({ executor, dialer, clock, log: silentLog });
  const view = createStore({ proposer: null, now: () => clock.now() }).view;
  const world = { hasSession: true, isAlive: true, streamId: '' };
  const manager = new NodeStreams({
    view,
    clock,
    random,
    ask: async (_nodeId, streamId) => {
      world.streamId = streamId;
      if (world.isAlive) void node.open(streamId, 'm1:2377');
      return world.hasSession;
    },
  });
  return { clock, executor, manager, node, world, dialled: () => dialled };
}

/** All that comes, until the stream has ended. */
async function result(stream: NodeStream) {
  let text = '';
  let exitCode: number | undefined;
  stream.onMessage((message) => {
    if (message.kind === 'exit') exitCode = message.exitCode;
  });
  for await (const { channel, bytes } of stream.chunks()) text += `${channel}:${Buffer.from(bytes).toString()}`;
  return { text, exitCode };
}

describe('a stream to a node', () => {
  test('runs a command: input, output and exit code pass', async () => {
    const { clock, manager, dialled } = await setUp();
    const [one, other] = await clock.settle(Promise.all([manager.open('n1'), manager.open('n1')]));
    one.send({ ...request, args: ['cat'] });
    other.send({ ...request, args: ['sh', '-c', 'echo out; echo err >&2; exit 3'] });
    const results = Promise.all([result(one), result(other)]);
    await one.write(channels.input, Buffer.from('in'));
    await one.write(channels.input, Buffer.alloc(0));
    expect(await clock.settle(results)).toEqual([
      { text: '1:in', exitCode: 0 },
      { text: '1:out\n2:err\n', exitCode: 3 },
    ]);
    expect(dialled()).toBe(1);
  });

  test('brings the error of a command that does not start', async () => {
    const { clock, manager } = await setUp();
    const stream = await clock.settle(manager.open('n1'));
    stream.send({ ...request, args: ['nope'] });
    await expect(clock.settle(result(stream))).rejects.toThrow('exec: "nope": executable file not found');
  });

  test('is refused in time by a node without a session, and by one that does not call', async () => {
    const { clock, manager, world } = await setUp();
    world.isAlive = false;
    const silent = { kind: 'deadline', message: 'node n1 does not answer' };
    await expect(clock.settle(manager.open('n1'))).rejects.toMatchObject(silent);
    world.hasSession = false;
    const began = clock.monotonic();
    await expect(clock.settle(manager.open('n1'))).rejects.toMatchObject(silent);
    expect(clock.monotonic()).toBe(began);
  });

  test('belongs to the node that was asked: another one cannot take it over', async () => {
    const { clock, manager, world } = await setUp();
    world.isAlive = false;
    const opening = manager.open('n2');
    await clock.until(() => world.streamId !== '');
    const answerAs = (nodeId: string) => {
      const { left, right } = memoryDuplex<Frame<FromNode>, Frame<ToNode>>(clock);
      manager.accept(right, { ...identity, nodeId });
      const stream = new ByteStream(left);
      stream.send({ kind: 'hello', id: world.streamId });
      return stream.messages().next();
    };
    const first = Promise.race([answerAs('n1'), opening.then(() => 'n1 has the stream')]);
    await expect(clock.settle(first)).rejects.toThrow('no request waits for this stream');
    const received = answerAs('n2');
    (await clock.settle(opening)).send({ kind: 'detach' });
    expect((await clock.settle(received)).value).toEqual({ kind: 'detach' });
  });

  test('is free again when its client has gone, although the command goes on', async () => {
    const { clock, manager } = await setUp();
    for (let count = 0; count < 70; count++) {
      const stream = await clock.settle(manager.open('n1'));
      stream.send({ ...request, args: ['sh', '-c', 'sleep 50; echo late'] });
      await clock.advance(1);
      stream.close();
    }
    const next = await clock.settle(manager.open('n1'));
    next.send({ ...request, args: ['true'] });
    expect(await clock.settle(result(next))).toMatchObject({ exitCode: 0 });
  });

  test('stays open when later ones get a new connection', async () => {
    const { clock, manager, node, dialled } = await setUp();
    const open = () => clock.settle(manager.open('n1'));
    const first = await open();
    node.redial();
    await open();
    expect(first.ended.aborted).toBe(false);
    first.close();
    await clock.advance(10);
    await open();
    expect(dialled()).toBe(2);
  });

  test('is refused by a node that has too many', async () => {
    const { clock, manager } = await setUp();
    const open = () => clock.settle(manager.open('n1'));
    const streams: NodeStream[] = [];
    for (let count = 0; count < nodeStreamsMax; count++) streams.push(await open());
    await expect(open()).rejects.toMatchObject({ kind: 'exhausted', message: expect.stringContaining('64') });
    streams[0]?.close();
    await clock.advance(10);
    await open();
  });
});

test('a container that joins a running stats stream has two samples well within the 2 s that Docker waits', async () => {
  const { clock, manager } = await setUp();
  const stream = await clock.settle(manager.open('n1'));
  const messages = stream.messages();
  stream.send({ kind: 'stats', taskIds: ['other'] });
  await clock.settle(messages.next());
  const at = clock.now();
  stream.send({ kind: 'stats', taskIds: ['t1'] });
  for (const delayMs of [0, 1_000])
    expect((await clock.settle(messages.next())).value).toMatchObject({ usages: { t1: { at: at + delayMs } } });
});
