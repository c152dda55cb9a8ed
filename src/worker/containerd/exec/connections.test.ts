import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { expect, onTestFinished, test, vi } from 'vitest';
import { program } from './connections.ts';

test('the helper exits a minute after its last connection, also if earlier ones closed together', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const socket = () => Object.assign(new EventEmitter(), { destroy: () => {} });
  const server = Object.assign(new EventEmitter(), { listen: () => {} });
  const createServer = (_: object, accept: () => void) => server.on('connection', accept);
  const exit = vi.fn();
  runInNewContext(program.text, {
    require: () => ({ createServer, connect: socket, rmSync: () => {} }),
    process: { argv: [], stdin: socket(), exit },
    setTimeout,
    clearTimeout,
  });
  const open = () => {
    const near = socket();
    server.emit('connection', near);
    return near;
  };
  for (const near of [open(), open()]) near.emit('close');
  const lasting = open();
  vi.advanceTimersByTime(120_000);
  expect(exit).not.toHaveBeenCalled();
  lasting.emit('close');
  vi.advanceTimersByTime(60_000);
  expect(exit).toHaveBeenCalledOnce();
});

test('a connection that the server resets is not made again over IPv6', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'tscluster-ports-'));
  const path = join(folder, 'socket');
  const first = createServer((socket) => socket.once('data', () => socket.resetAndDestroy())).listen(0, '127.0.0.1');
  await once(first, 'listening');
  const { port } = first.address() as AddressInfo;
  const second = createServer((socket) => socket.end('again')).listen(port, '::1');
  second.on('error', () => {}); // the machine may have no IPv6
  const helper = spawn(process.execPath, ['-e', program.text, path, String(port)]);
  onTestFinished(() => {
    helper.kill();
    for (const server of [first, second]) server.close();
    rmSync(folder, { recursive: true });
  });
  await once(helper.stdout, 'data');
  const client = connect(path);
  client.write('request');
  expect(Buffer.concat(await client.toArray()).toString()).toBe('+');
});
