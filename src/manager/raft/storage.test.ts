import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { instantNetwork, MemoryBus } from 'raft-ts/sim';
import { MemoryFileSystem } from 'raft-ts/wal';
import { expect, onTestFinished, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { realClock, realRandom } from '../../lib/real.ts';
import { newDataKey } from '../../pki/sealer.ts';
import { createStore, type MemoryStore } from '../store/store.ts';
import { RaftMember } from './member.ts';
import { raftRuntime } from './runtime.ts';
import { openRaftStorage } from './storage.ts';

const dataKeys = [newDataKey(1, realRandom)];

async function start(directory: string): Promise<{ store: MemoryStore; raft: RaftMember }> {
  const runtime = raftRuntime(realClock, realRandom);
  const store = createStore({ proposer: null, now: () => realClock.now() });
  const raft = await RaftMember.open({
    self: { raftId: 1, nodeId: 'node-1', addr: '127.0.0.1:2377' },
    store,
    ports: {
      ...openRaftStorage({ directory, random: realRandom, dataKeys }),
      transport: new MemoryBus(instantNetwork(runtime)).join(1),
      runtime,
    },
    clock: realClock,
    log: silentLog,
    bootstrap: true,
    tickMs: 2,
    snapshotEveryEntries: 50,
  });
  if (!raft.isLeader()) await new Promise<void>((resolve) => void raft.onLeadership((leads) => leads && resolve()));
  await raft.readBarrier();
  return { store, raft };
}

test('a manager finds its state again on its disk, from snapshot and log', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'raft-storage-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const first = await start(directory);
  const items = Array.from({ length: 120 }, (_, at) => `c${at}`);
  await Promise.all(
    items.map((id) =>
      first.store.transact((tx) => tx.create('config', { id, spec: { Name: id, Labels: {}, Data: 'eA==' } })),
    ),
  );
  const before = [...first.store.view.list('config')];
  await first.raft.close();
  for (const name of await readdir(join(directory, 'log')))
    expect((await readFile(join(directory, 'log', name))).includes('eA==')).toBe(false);
  const second = await start(directory);
  onTestFinished(() => second.raft.close());
  expect([...second.store.view.list('config')]).toEqual(before);
  expect(second.raft.members()).toMatchObject([{ raftId: 1, nodeId: 'node-1', addr: '127.0.0.1:2377', leader: true }]);
});

test('a snapshot whose transfer was cut before a change of the key can be read without the old key', async () => {
  const fileSystem = new MemoryFileSystem();
  const open = (directory: string, keys = dataKeys) =>
    openRaftStorage({ directory, random: realRandom, dataKeys: keys, fileSystem });
  const [first, second] = [Buffer.alloc(2 << 20, 1), Buffer.alloc(100, 2)];
  const conf = { voters: [1], learners: [], outgoing: [], learnersNext: [], autoLeave: false };
  const meta = await open('/leader').snapshots.create({ index: 7, term: 1, conf }, Readable.from([first, second]));
  const follower = open('/follower');
  await follower.log.open();
  const cut = await follower.snapshots.receive(meta, { resume: true });
  await cut.write(first);
  await cut.abort();

  const newKey = newDataKey(2, realRandom);
  await follower.changeKey(newKey);
  const sink = await follower.snapshots.receive(meta, { resume: true });
  await sink.write(Buffer.concat([first, second]).subarray(sink.offset));
  const { id } = await sink.commit();
  await follower.log.close();

  const { chunks } = await open('/follower', [newKey]).snapshots.open(id);
  expect((await buffer(chunks)).equals(Buffer.concat([first, second]))).toBe(true);
});
