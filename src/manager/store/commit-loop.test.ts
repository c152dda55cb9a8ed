import { expect, test } from 'vitest';
import { ClusterError } from '../../lib/errors.ts';
import { type LogFields, silentLog } from '../../lib/log.ts';
import { stepsPerTurn } from '../../lib/pace.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { CommitLoop, type CommitLoopOptions, retryMs } from './commit-loop.ts';
import { createStore } from './store.ts';

function setUp(over: Partial<CommitLoopOptions> = {}) {
  const clock = new VirtualClock();
  const store = createStore({ proposer: null, now: () => clock.now() });
  const calls: string[] = [];
  const loop = new CommitLoop({
    store,
    clock,
    log: silentLog,
    doing: 'testing',
    retryMs: 500,
    record: (events) => {
      calls.push(...events.map(({ table }) => `record ${table}`));
      return events.some(({ table }) => table === 'network');
    },
    markAll: () => {
      calls.push('mark all');
      return [];
    },
    run: async () => void calls.push('run'),
    ...over,
  });
  const create = (table: 'network' | 'config', Name: string) =>
    clock.settle(store.transact((tx) => tx.create(table, { id: Name, spec: { Name, Labels: {}, Data: '' } } as never)));
  const takeCalls = () => calls.splice(0).join(', ');
  return { clock, loop, calls, create, takeCalls };
}

test('looks at everything first, then runs for commits that matter to it', async () => {
  const { clock, loop, create, takeCalls } = setUp();
  loop.start();
  await clock.advance(0);
  expect(takeCalls()).toBe('mark all, run');
  await create('config', 'a');
  await clock.advance(0);
  expect(takeCalls()).toBe('record config');
  await create('network', 'b');
  await clock.advance(0);
  expect(takeCalls()).toBe('record network, run');
});

test('after a run that failed it looks at everything again, later', async () => {
  let fails = true;
  const { clock, loop, calls, takeCalls } = setUp({
    run: async () => {
      calls.push(fails ? 'fail' : 'run');
      if (fails) throw new Error('no quorum');
    },
  });
  loop.start();
  await clock.advance(499);
  expect(takeCalls()).toBe('mark all, fail');
  fails = false;
  await clock.advance(1);
  expect(takeCalls()).toBe('mark all, run');
});

test('a run that fails for want of the store is a warning, and any other failure an error', async () => {
  const failures = [new ClusterError('unavailable', 'no quorum'), new TypeError('undefined is no object')];
  const logged: unknown[] = [];
  const note = (level: string) => (_: string, fields?: LogFields) => logged.push(`${level}: ${fields?.['error']}`);
  const { clock, loop } = setUp({
    log: { ...silentLog, warn: note('warn'), error: note('error') },
    run: async () => {
      const failure = failures.shift();
      if (failure !== undefined) throw failure;
    },
  });
  loop.start();
  await clock.advance(retryMs * 2);
  expect(logged).toEqual(['warn: no quorum', 'error: undefined is no object']);
});

test('it runs at the time that was set last, and not once it is stopped', async () => {
  const { clock, loop, takeCalls } = setUp();
  loop.start();
  await clock.advance(0);
  takeCalls();
  loop.wakeAt(clock.now() + 100);
  loop.wakeAt(clock.now() + 300);
  await clock.advance(299);
  expect(takeCalls()).toBe('');
  await clock.advance(1);
  expect(takeCalls()).toBe('run');
  loop.wakeAt(clock.now() + 100);
  await loop.stop();
  loop.wakeAt(clock.now() + 200);
  expect(clock.nextDue()).toBeUndefined();
});

test('stop waits for the run under way, and nothing comes after it: no commit, no retry', async () => {
  let fail: (error: Error) => void = () => {};
  const { clock, loop, calls, create, takeCalls } = setUp({
    run: () => {
      calls.push('begin');
      return new Promise((_, reject) => {
        fail = reject;
      });
    },
  });
  loop.start();
  await clock.advance(0);
  const stopped = loop.stop().then(() => calls.push('stopped'));
  await create('network', 'a');
  expect(takeCalls()).toBe('mark all, begin');
  fail(new Error('no answer'));
  await clock.settle(stopped);
  await clock.settle(loop.stop());
  await clock.advance(10_000);
  expect(takeCalls()).toBe('stopped');
});

test('long work is cut into turns: it is written piece by piece, and others act in between', async () => {
  const { clock, loop, calls, takeCalls } = setUp({
    run: async () => {
      await loop.work(steps(), { write: (_, item) => void calls.push(`write ${item}`) });
    },
  });
  function* steps() {
    yield ['a', 'b'];
    loop.spend(stepsPerTurn);
    clock.defer(() => calls.push('another'));
    yield ['c'];
    calls.push('go on');
    yield undefined;
    yield ['d'];
  }
  loop.start();
  await clock.advance(0);
  expect(takeCalls()).toBe('mark all, write a, write b, write c, another, go on, write d');
});

test('the items of a batch that was refused in part are marked again, a little later', async () => {
  const marked = new Set(['a', 'b']);
  let isLate = true;
  const { clock, loop, calls, takeCalls } = setUp({
    run: async () => {
      await loop.work(steps(), { write, again: (item) => marked.add(item), written: () => calls.push('written') });
    },
  });
  function write(_: unknown, item: string): void {
    calls.push(`write ${item}`);
    if (isLate && item === 'b') throw new ClusterError('conflict', 'another writer was faster');
  }
  function* steps() {
    for (const item of marked) {
      marked.delete(item);
      yield [item];
    }
  }
  loop.start();
  await clock.advance(retryMs - 1);
  expect(takeCalls()).toBe('mark all, write a, write b, written');
  isLate = false;
  await clock.advance(1);
  expect(takeCalls()).toBe('write a, write b, written');
  await clock.advance(10_000);
  expect(takeCalls()).toBe('');
});
