import { EventEmitter } from 'node:events';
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
  runInNewContext(program, {
    require: () => ({ createServer, connect: socket, rmSync: () => {} }),
    process: { argv: [], stdin: socket(), exit },
    ...{ setTimeout, clearTimeout },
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
