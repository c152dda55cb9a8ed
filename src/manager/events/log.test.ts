import { expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import type { ClusterEvent } from '../../model/messages/event.ts';
import { MemoryStore } from '../store/store.ts';
import { EventLog } from './log.ts';
import { retainedBytesMax, retentionMs, Segments } from './segments.ts';
import { MemoryFiles } from './testing/memory-files.ts';

const dayMs = 24 * 3_600_000;
const all = { since: 0, newestFirst: false };

async function namesOf(batches: AsyncIterable<readonly ClusterEvent[]>): Promise<string[]> {
  const names: string[] = [];
  for await (const batch of batches) names.push(...batch.map((event) => event.attributes['name'] ?? event.action));
  return names;
}

async function manager(files = new MemoryFiles()) {
  const clock = new VirtualClock();
  const store = new MemoryStore({ proposer: null, now: () => clock.now() });
  const events = new EventLog({ store, files, clock, log: silentLog });
  await events.open();
  const create = async (...ids: string[]) => {
    for (const id of ids)
      await store.transact((tx) => tx.create('secret', { id, spec: { Name: id, Labels: {}, Data: 'c2VjcmV0' } }));
  };
  return { clock, store, files, events, create, kept: () => namesOf(events.read(all)) };
}

test('many commits are one write without their data, and a manager at rest writes nothing', async () => {
  const { create, clock, files } = await manager();
  await create('a', 'b', 'c');
  expect(files.appends).toBe(0);
  await clock.advance(60_000);
  expect(files.appends).toBe(1);
  expect([...files.texts.values()].join()).not.toContain('c2VjcmV0');
});

test('a client that reads and listens gets each event once', async () => {
  const { create, clock, events } = await manager();
  await create('a');
  const live: string[] = [];
  events.listen(({ id }) => live.push(id));
  const past = events.read(all);
  await create('b');
  await clock.advance(2_000);
  expect([await namesOf(past), live]).toEqual([['a'], ['b']]);
});

test('the replay after a crash repeats no event, and restores those of a torn write', async () => {
  const { create, kept, files } = await manager();
  await create('a');
  await kept();
  await create('b', 'c');
  await kept();
  for (const [name, text] of files.texts) files.texts.set(name, text.slice(0, -9));
  const next = await manager(files);
  await next.create('a', 'b', 'c', 'd');
  expect(await next.kept()).toEqual(['a', 'b', 'c', 'd']);
});

test("another manager's snapshot is a gap, and its own is none", async () => {
  const first = await manager();
  await first.create('a');
  await first.events.close();
  const [restarted, other] = [await manager(first.files), await manager()];
  const live: string[] = [];
  other.events.listen(({ action }) => live.push(action));
  for (const { store } of [restarted, other]) await store.restore(first.store.snapshot());
  expect([await restarted.kept(), await other.kept(), live]).toEqual([['a'], ['gap'], ['gap', 'create']]);
});

test('a full disk is one gap', async () => {
  const { create, kept, files } = await manager();
  for (const id of ['a', 'b', 'c', 'd', 'e']) {
    files.isFull = id === 'b' || id === 'c';
    await create(id);
    await kept();
  }
  expect(await kept()).toEqual(['a', 'gap', 'd', 'e']);
});

test('events go after 30 days', async () => {
  const { create, kept, clock, files } = await manager();
  for (const id of ['a', 'b', 'c']) {
    await clock.advance(retentionMs * 0.6);
    await create(id);
  }
  expect([await kept(), files.texts.size]).toEqual([['b', 'c'], 2]);
});

test('the oldest segment goes at 64 MiB', async () => {
  const [files, clock] = [new MemoryFiles(), new VirtualClock()];
  const now = clock.now();
  const text = 'x'.repeat(retainedBytesMax / 64);
  for (let age = 64; age > 0; age--) files.texts.set(now - age, text);
  const segments = new Segments(files, clock);
  await segments.open();
  await segments.append({ index: 1, events: [] });
  expect([files.texts.size, Math.min(...files.texts.keys())]).toEqual([64, now - 63]);
});

/** A manager whose next write is over the limit. Its oldest file is so old, and the next a day less. */
async function fullManager(ageMs: number) {
  const files = new MemoryFiles();
  const oldest = new VirtualClock().now() - ageMs;
  for (const name of [oldest, oldest + dayMs]) files.texts.set(name, 'x'.repeat(retainedBytesMax / 2));
  return { ...(await manager(files)), keptSince: oldest + dayMs };
}

test('a read that begins before what the 64 MiB have left gets a gap there, also after a restart', async () => {
  const { create, kept, files, clock, keptSince } = await fullManager(3 * dayMs);
  expect(await kept()).toEqual([]);
  await create('a');
  expect(await kept()).toEqual(['gap', 'a']);
  const { events } = await manager(files);
  const read = (since: number, newestFirst = false) => events.read({ since, newestFirst });
  expect(await namesOf(read(0, true))).toEqual(['a', 'gap']);
  expect(await namesOf(read(keptSince))).toEqual(['a']);
  // With a later time, `--until` could hide it.
  const { value } = await read(keptSince - 1)
    [Symbol.asyncIterator]()
    .next();
  expect(value).toMatchObject([{ action: 'gap', at: keptSince - 1 }]);
  await clock.advance(retentionMs - dayMs);
  expect(await kept()).toEqual(['a']);
});

test('events that were older than 30 days leave no gap', async () => {
  const { create, kept, files, keptSince } = await fullManager(retentionMs + dayMs);
  await create('a');
  expect([await kept(), Math.min(...files.texts.keys())]).toEqual([['a'], keptSince]);
});
