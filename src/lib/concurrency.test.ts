import { expect, test } from 'vitest';
import { abortable } from './abortable.ts';
import { Backoff } from './backoff.ts';
import { BoundedCache } from './bounded-cache.ts';
import { Semaphore } from './semaphore.ts';
import { SerialQueue, SerialQueues } from './serial-queue.ts';
import { Signal } from './signal.ts';

/** Work that says when it starts, and ends on request. */
function steps() {
  const started: string[] = [];
  const ends = new Map<string, (error?: Error) => void>();
  const work = (name: string) => () => {
    started.push(name);
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    ends.set(name, (error) => (error === undefined ? resolve(name) : reject(error)));
    return promise;
  };
  return { started, work, end: (name: string, error?: Error) => ends.get(name)?.(error) };
}

const turn = () => new Promise((resolve) => setImmediate(resolve));

test('a serial queue runs one piece after the other, also after a failure', async () => {
  const { started, work, end } = steps();
  const queue = new SerialQueue();
  const failing = queue.run(work('a'));
  const next = queue.run(work('b'));
  await turn();
  expect([started, queue.size]).toEqual([['a'], 2]);
  end('a', new Error('broken'));
  await expect(failing).rejects.toThrow('broken');
  await turn();
  end('b');
  await queue.idle();
  expect([started, await next, queue.size]).toEqual([['a', 'b'], 'b', 0]);
});

test('serial queues hold up only work of the same key', async () => {
  const { started, work, end } = steps();
  const queues = new SerialQueues<string>();
  const all = [queues.run('x', work('a')), queues.run('x', work('b')), queues.run('y', work('c'))];
  await turn();
  expect(started).toEqual(['a', 'c']);
  end('a');
  await turn();
  end('b');
  end('c');
  expect(await Promise.all(all)).toEqual(['a', 'b', 'c']);
});

test('a semaphore lets as many run as it may, in order, and gives up what is aborted', async () => {
  const { started, work, end } = steps();
  const semaphore = new Semaphore(2);
  const abort = new AbortController();
  const all = [semaphore.run(work('a')), semaphore.run(work('b'))];
  const aborted = semaphore.run(work('never'), abort.signal);
  all.push(semaphore.run(work('c')));
  await turn();
  expect(started).toEqual(['a', 'b']);
  abort.abort(new Error('stop'));
  await expect(aborted).rejects.toThrow('stop');
  end('a');
  all.push(semaphore.run(work('d'))); // must not overtake
  await turn();
  expect(started).toEqual(['a', 'b', 'c']);
  end('b');
  end('c');
  await turn();
  end('d');
  expect(await Promise.all(all)).toEqual(['a', 'b', 'c', 'd']);
});

test('a signal wakes all that wait; until asks again each time', async () => {
  const changed = new Signal();
  const abort = new AbortController();
  let value = 0;
  const reached = changed.until(() => value === 2, abort.signal).then(() => value);
  const woken = changed.next();
  value = 1;
  changed.notify();
  await woken;
  value = 2;
  changed.notify();
  expect(await reached).toBe(2);
  const never = changed.until(() => false, abort.signal);
  const next = changed.next(abort.signal);
  abort.abort(new Error('stop'));
  await next;
  await expect(never).rejects.toThrow('stop');
});

test('an abortable wait ends with its work, or before it when aborted', async () => {
  const abort = new AbortController();
  const work = Promise.withResolvers<string>();
  const waits = [abortable(work.promise, new AbortController().signal), abortable(work.promise, abort.signal)];
  abort.abort(new Error('stop'));
  await expect(waits[1]).rejects.toThrow('stop');
  await expect(abortable(Promise.reject(new Error('late')), abort.signal)).rejects.toThrow('stop');
  work.resolve('done');
  expect(await waits[0]).toBe('done');
});

test('a backoff doubles its delays up to the limit, and begins anew', () => {
  const backoff = new Backoff({ firstMs: 100, maxMs: 500 });
  expect([1, 2, 3, 4, 5].map(() => backoff.nextMs())).toEqual([100, 200, 400, 500, 500]);
  backoff.reset();
  expect([backoff.failures, backoff.nextMs(), backoff.failures]).toEqual([0, 100, 1]);
  const spread = new Backoff({
    firstMs: 100,
    maxMs: 500,
    random: { uint32: () => 2 ** 31, bytes: () => new Uint8Array() },
  });
  expect(spread.nextMs()).toBe(75);
});

test('a bounded cache drops what was set longest ago', () => {
  const cache = new BoundedCache<string, number>(2);
  cache.set('a', 1);
  cache.set('b', 2);
  cache.set('a', 3);
  cache.set('c', 4);
  expect(['a', 'b', 'c'].map((key) => cache.get(key))).toEqual([3, undefined, 4]);
});
