import { expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { Liveness } from './liveness.ts';

const graceMs = 3_000;

/** A manager that watches one node from now on. */
function watched() {
  const clock = new VirtualClock();
  const silent: string[] = [];
  const liveness = new Liveness(clock, (nodeId) => silent.push(nodeId));
  liveness.watch('n1', graceMs);
  return { clock, silent, liveness };
}

test('a node is silent when its grace is over, not before', async () => {
  const { clock, silent } = watched();
  await clock.advance(graceMs - 1);
  expect(silent).toEqual([]);
  await clock.advance(1);
  expect(silent).toEqual(['n1']);
});

test('a heartbeat counts if a stalled process reads it right after its timers fire', async () => {
  const { clock, silent, liveness } = watched();
  const defer = clock.defer.bind(clock);
  // In one round of the event loop: timers, then sockets, then what was deferred.
  clock.defer = (run) => {
    defer(() => liveness.touch('n1', graceMs));
    clock.defer = defer;
    defer(run);
  };
  await clock.advance(2 * graceMs - 1);
  expect(silent).toEqual([]);
  await clock.advance(1);
  expect(silent).toEqual(['n1']);
});

/**
 * The same with a process that has work at every moment until `busyMs`. Its timers are punctual.
 */
function watchedWhileBusy(busyMs: number) {
  const virtual = new VirtualClock();
  const clock = Object.assign(virtual, { idleMs: () => Math.max(0, virtual.monotonic() - busyMs) });
  const silent: string[] = [];
  new Liveness(clock, (nodeId) => silent.push(nodeId)).watch('n1', graceMs);
  return { clock, silent };
}

test('a leader that is behind with its messages judges a node once it has caught up', async () => {
  const { clock, silent } = watchedWhileBusy(4 * graceMs);
  await clock.advance(4 * graceMs);
  expect(silent).toEqual([]);
  await clock.advance(graceMs);
  expect(silent).toEqual(['n1']);
});

test('a leader that never catches up finds a dead node after ten times its grace', async () => {
  const { clock, silent } = watchedWhileBusy(Number.POSITIVE_INFINITY);
  await clock.advance(9 * graceMs);
  expect(silent).toEqual([]);
  await clock.advance(graceMs);
  expect(silent).toEqual(['n1']);
});
