import { instantNetwork, MemoryBus } from 'raft-ts/sim';
import { MemoryFileSystem } from 'raft-ts/wal';
import { expect, test } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { seededRandom } from '../../../lib/random.ts';
import { realClock } from '../../../lib/real.ts';
import { RaftMember } from '../../../manager/raft/member.ts';
import { raftRuntime } from '../../../manager/raft/runtime.ts';
import { openRaftStorage } from '../../../manager/raft/storage.ts';
import { createStore } from '../../../manager/store/store.ts';
import { sealIdentity, unlockIdentity } from '../../../pki/autolock.ts';
import type { StoredIdentity } from '../../../pki/stored-identity.ts';
import { Autolock } from '../autolock.ts';
import { newCluster } from '../founding.ts';

const random = seededRandom(11);
const addresses = { listenAddr: '', advertiseAddr: '10.0.0.1:2377' };
const founder = () =>
  newCluster(
    { ...addresses, availability: '' },
    {
      clock: realClock,
      random,
      addresses,
      network: { addressPools: [], subnetSize: 24, dataPathPort: 4789, gatewayPools: [], ingressPool: '' },
    },
  );

/** What a manager has on disk. Its power may fail at any write: from then on nothing is written. */
class Disk {
  readonly files = new MemoryFileSystem();
  identity: StoredIdentity;
  /** Writes that are still to succeed. */
  left = Number.POSITIVE_INFINITY;

  constructor(identity: StoredIdentity) {
    this.identity = sealIdentity(identity);
  }

  write(): void {
    if (this.left <= 0) throw new Error('the power is off');
    this.left -= 1;
  }

  restorePower(): void {
    this.left = Number.POSITIVE_INFINITY;
    this.files.crash({ random });
  }
}

/** A manager of a group of one, with nothing simulated but disk and network. */
async function start(disk: Disk, identity: StoredIdentity, bootstrap?: ReturnType<typeof founder>['bootstrap']) {
  const runtime = raftRuntime(realClock, random);
  const store = createStore({ proposer: null, now: () => realClock.now() });
  disk.files.intercept = () => disk.write();
  const dataKeys = identity.raft?.dataKeys ?? [];
  const storage = openRaftStorage({ directory: '/raft', random, dataKeys, fileSystem: disk.files });
  const raft = await RaftMember.open({
    self: { raftId: 1, nodeId: 'n1', addr: addresses.advertiseAddr },
    store,
    ports: { ...storage, transport: new MemoryBus(instantNetwork(runtime)).join(1), runtime },
    clock: realClock,
    log: silentLog,
    bootstrap: bootstrap !== undefined,
    tickMs: 2,
  });
  if (!raft.isLeader()) await new Promise<void>((resolve) => void raft.onLeadership((leads) => leads && resolve()));
  await raft.readBarrier();
  await bootstrap?.(store);
  const self = { identity, renewals: 0, store, raft };
  let turns: Promise<unknown> = Promise.resolve();
  const autolock = new Autolock({
    manager: {
      onCluster: (handle) => void store.subscribe(handle),
      cluster: async () => {
        await raft.readBarrier().catch(() => {});
        return store.view.cluster();
      },
      changeDataKey: async (key) => raft.replaceFiles(await storage.changeKey(key)),
    },
    random,
    log: silentLog,
    identity: () => self.identity,
    save: async (next) => {
      disk.write();
      disk.identity = sealIdentity(next);
      self.identity = next;
    },
    renew: async () => void self.renewals++,
    serially: (work) => {
      turns = turns.then(work).catch(() => {});
    },
  });
  autolock.start();
  return self;
}

type Manager = Awaited<ReturnType<typeof start>>;

/** As the control API does it. */
async function setKey({ store }: Manager, unlockKey: string): Promise<void> {
  await store.transact((tx) => {
    const { unlockKey: _, ...cluster } = tx.cluster() ?? expect.fail('there is a cluster');
    tx.update('cluster', { ...cluster, ...(unlockKey === '' ? {} : { unlockKey }) });
  });
}

/** Until the disk is as the cluster wants it, and no file needs an old key. */
async function settled(disk: Disk, manager: Manager): Promise<void> {
  const isDone = ({ unlock, raft }: StoredIdentity) =>
    unlock?.key === (manager.store.view.cluster()?.unlockKey ?? '') && raft?.dataKeys.length === 1;
  while (!isDone(manager.identity)) {
    disk.write(); // throws once the power is off
    disk.left += 1;
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/**
 * As its operator starts it again, who has the key from before the last change, and the one after
 * it.
 */
async function restart(disk: Disk, operatorKeys: readonly string[]): Promise<Manager> {
  disk.restorePower();
  const opened = operatorKeys.flatMap((key) => {
    try {
      return disk.identity.sealed === undefined ? [disk.identity] : [unlockIdentity(disk.identity, key)];
    } catch {
      return [];
    }
  });
  return start(disk, opened[0] ?? expect.fail('neither key opens it'));
}

const [first, second, third] = ['A', 'B', 'C'].map((letter) => `SWMKEY-1-${letter.repeat(43)}`) as [
  string,
  string,
  string,
];

test('a manager whose power fails at any write of a change of keys starts again with the old or the new one', async () => {
  const steps = [first, second, '', third];
  let completed = false;
  for (let writes = 0; !completed; writes++) {
    const { identity, bootstrap } = founder();
    const disk = new Disk(identity);
    let manager = await start(disk, identity, bootstrap);
    await manager.store.transact((tx) =>
      tx.create('config', { id: 'c', spec: { Name: 'c', Labels: {}, Data: 'eA==' } }),
    );
    disk.left = writes;
    let known = [''];
    try {
      for (const key of steps) {
        known = [known.at(-1) ?? '', key];
        await setKey(manager, key);
        await settled(disk, manager);
      }
      completed = disk.left > 0;
    } catch {}
    await manager.raft.close({ transfer: false }).catch(() => {});
    manager = await restart(disk, known);
    await settled(disk, manager);
    await manager.raft.close();
    // Now without the old data key, which is gone.
    manager = await restart(disk, known);
    expect(manager.store.view.get('config', 'c')).toBeDefined();
    expect(disk.identity.sealed !== undefined).toBe(manager.store.view.cluster()?.unlockKey !== undefined);
    await manager.raft.close();
  }
});

test('what was sealed with a key that lay readable is replaced, and so is the key of the certificate', async () => {
  const { identity, bootstrap } = founder();
  const disk = new Disk(identity);
  const manager = await start(disk, identity, bootstrap);
  await setKey(manager, first);
  await settled(disk, manager);
  expect(manager.renewals).toBe(1);
  await setKey(manager, second);
  await settled(disk, manager);
  expect(manager.renewals).toBe(1);
  await manager.raft.close();
  disk.restorePower();
  await expect(start(disk, identity)).rejects.toThrow('sealed with another key');
});
