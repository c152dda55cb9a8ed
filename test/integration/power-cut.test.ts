/** On the real file system, each file that must outlive a power cut is synced before its write is acknowledged. */
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { writeAtomically } from '../../src/lib/atomic-file.ts';
import { realClock, realRandom } from '../../src/lib/real.ts';
import { openRaftStorage } from '../../src/manager/raft/storage.ts';
import { openDataDir } from '../../src/node/daemon/data-dir.ts';
import { completeRestore, prepareRestore, removeRaftFiles } from '../../src/node/recovery/raft-folders.ts';
import { Backups } from '../../src/node/recovery/state-files.ts';
import { IdentityStore } from '../../src/pki/identity-store.ts';
import { newDataKey } from '../../src/pki/sealer.ts';
import { createFileTaskDb } from '../../src/worker/agent/tasks/task-db-file.ts';
import { SandboxRecords } from '../../src/worker/network/records.ts';
import { KeyFile } from '../../src/worker/network/tunnel/key.ts';
import { Volumes } from '../../src/worker/storage/volumes.ts';
import { assignedTask } from '../../src/worker/testing/tasks.ts';
import { SyncedDisk } from '../support/synced-disk.ts';

/** Returns a data directory, and a check of what is at risk at the moment at which a call resolves. */
async function openDisk(ignored = /^$/) {
  const disk = await SyncedDisk.watch();
  const expectSynced = async <T>(call: Promise<T>): Promise<T> => {
    const result = await call;
    expect(disk.listAtRisk().filter((line) => !ignored.test(line))).toEqual([]);
    return result;
  };
  return { dataDir: disk.root, expectSynced };
}

async function* yieldText(text: string): AsyncGenerator<Uint8Array> {
  yield Buffer.from(text);
}

test('the check sees content, names and removals that were not synced', async () => {
  const disk = await SyncedDisk.watch();
  const locate = (name: string) => join(disk.root, name);
  for (const name of ['changed', 'moved', 'removed', 'kept']) await writeAtomically(locate(name), 'old');
  expect(disk.listAtRisk()).toEqual([]);
  writeFileSync(locate('changed'), 'new');
  renameSync(locate('moved'), locate('other'));
  rmSync(locate('removed'));
  mkdirSync(locate('folder'));
  await writeAtomically(locate('folder/file'), 'new');
  const risks = ['changed loses content', 'folder is lost', 'moved returns', 'other is lost', 'removed returns'];
  expect(disk.listAtRisk()).toEqual(risks);
});

test('a new data directory, with the folders above it', async () => {
  const { dataDir, expectSynced } = await openDisk(/\/lock /);
  onTestFinished(await expectSynced(openDataDir(join(dataDir, 'lib', 'tscluster'))));
});

describe("Raft's", () => {
  /** The lock means nothing after a boot, and nothing reads a draft or a folder that was set aside. */
  const needless = /\/lock |\.tmp |^raft\.gone |^restoring returns/;
  const hardState = { term: 1, vote: 1, commit: 0 };
  const conf = { voters: [1], learners: [], outgoing: [], learnersNext: [], autoLeave: false };

  async function openStorage() {
    const { dataDir, expectSynced } = await openDisk(needless);
    const options = { directory: join(dataDir, 'raft'), random: realRandom, dataKeys: [newDataKey(1, realRandom)] };
    const storage = openRaftStorage(options);
    await expectSynced(storage.log.open());
    onTestFinished(() => storage.log.close());
    return { ...storage, options, dataDir, expectSynced };
  }

  const describeBatch = (index: number) => ({
    entries: [{ index, term: 1, kind: 0, data: new Uint8Array(100) }],
    sync: true,
  });

  test('votes and entries, in a new log and after a restart', async () => {
    const { log, options, expectSynced } = await openStorage();
    await expectSynced(log.append({ hardState, entries: [], sync: true }));
    await expectSynced(log.append(describeBatch(1)));
    await log.close();
    const again = openRaftStorage(options).log;
    onTestFinished(() => again.close());
    expect((await again.open()).entries).toHaveLength(1);
    await expectSynced(again.append(describeBatch(2)));
  });

  test('snapshots, its own and those that it receives', async () => {
    const { snapshots, expectSynced } = await openStorage();
    await expectSynced(snapshots.create({ index: 5, term: 1, conf }, yieldText('own')));
    const sink = await snapshots.receive({ id: 'of the leader', index: 9, term: 1, conf }, { resume: true });
    await sink.write(Buffer.from('received'));
    await expectSynced(sink.commit());
    await expectSynced(snapshots.prune(1));
  });

  test('removal, so that no part of a log returns', async () => {
    const { log, dataDir, expectSynced } = await openStorage();
    await log.close();
    await expectSynced(removeRaftFiles(dataDir));
  });

  test('files that a restore has prepared, and their exchange with the earlier ones', async () => {
    const { log, dataDir, options, expectSynced } = await openStorage();
    await log.close();
    const prepared = openRaftStorage({ ...options, directory: await prepareRestore(dataDir, 7) });
    await expectSynced(prepared.log.open());
    await prepared.log.close();
    await expectSynced(completeRestore(dataDir, 7));
  });
});

test("a node's identity with its keys, each change of it, and its removal", async () => {
  const { dataDir, expectSynced } = await openDisk();
  const identities = new IdentityStore(join(dataDir, 'identity.json'));
  const { files } = JSON.parse(readFileSync(new URL('../fixtures/versions/d6652cb.json', import.meta.url), 'utf8'));
  const identity = JSON.parse(files['identity.json']);
  await expectSynced(identities.save(identity));
  await expectSynced(identities.save({ ...identity, managers: [] }));
  await expectSynced(identities.remove());
});

test("a node's key of the tunnel, in the folder that the network has made", async () => {
  const { dataDir, expectSynced } = await openDisk();
  await new SandboxRecords(join(dataDir, 'network')).load();
  const file = new KeyFile(join(dataDir, 'network'), realRandom);
  await expectSynced(file.load());
  await expectSynced(file.remove());
});

test("a node's tasks, when they are appended and when their file is rewritten", async () => {
  const { dataDir, expectSynced } = await openDisk();
  const db = createFileTaskDb({ path: join(dataDir, 'tasks'), compactBytes: 1_000 });
  onTestFinished(() => db.close());
  await db.load();
  const task = assignedTask('t');
  for (let count = 0; count < 6; count++)
    await expectSynced(db.write([{ kind: 'put', entry: { task, status: task.status, bootId: `boot-${count}` } }]));
});

test("a manager's backup of the state", async () => {
  const { dataDir, expectSynced } = await openDisk();
  await expectSynced(new Backups({ directory: join(dataDir, 'backups'), clock: realClock }).keep(yieldText('state')));
});

describe("a volume's", () => {
  const request = { name: 'db', taskId: 't', slot: 'db.1', at: 0, labels: {}, target: '/d', subpath: '', copy: false };
  const stamp = { lineage: 'cluster', generation: 1 };

  async function openVolumes() {
    const { dataDir, expectSynced } = await openDisk();
    return { volumes: new Volumes({ directory: join(dataDir, 'volumes'), clock: realClock }), expectSynced };
  }

  test('folder, record, use and stamp, before its first task starts, and its removal', async () => {
    const { volumes, expectSynced } = await openVolumes();
    await expectSynced(volumes.use(request, async () => {}));
    await expectSynced(volumes.stamp('db', stamp));
    expect(await volumes.list(false)).toMatchObject([{ name: 'db', usedBy: 'db.1', stamp }]);
    await volumes.release('t');
    expect(await expectSynced(volumes.remove('db'))).toBe(true);
  });

  test('records and marks at each step of a move', async () => {
    const { volumes, expectSynced } = await openVolumes();
    const original = { name: 'db', labels: {}, options: {}, usedBy: 'db.1', usedAt: 1, createdAt: 1, stamp };
    await expectSynced(volumes.moves.create(original, { state: 'partial', moveId: 'here' }));
    await expectSynced(volumes.moves.mark('db', undefined));
    await expectSynced(volumes.moves.mark('db', { state: 'old', moveId: 'away' }));
    expect(await volumes.list(false)).toMatchObject([{ stamp, mark: { state: 'old' } }]);
  });
});
