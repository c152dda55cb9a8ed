/** What keeps backups and restores from harming data. The node and the repository are fakes. */

import { buffer } from 'node:stream/consumers';
import { describe, expect, test } from 'vitest';
import { ClusterError } from '../../lib/errors.ts';
import { silentLog } from '../../lib/log.ts';
import { seededRandom } from '../../lib/random.ts';
import { claimsKind } from '../../model/claim.ts';
import type { BackupRequest } from '../../model/messages/backups.ts';
import type { MovePhase } from '../../model/move.ts';
import { newJoinToken } from '../../pki/join-token.ts';
import { worldOf } from '../orchestrator/testing/world.ts';
import { applyReport } from '../store/claims.ts';
import { endHold } from '../store/holds.ts';
import { runsIn } from './catalogue.ts';
import { BackupLoop } from './loop.ts';
import type { Snapshot } from './repository.ts';
import { Shelf } from './testing/shelf.ts';

function memoryRepository() {
  const files = new Map<string, Buffer>();
  const repository = {
    stored: [] as readonly Snapshot[],
    open: async () => 'repository',
    unlock: async () => {},
    ids: async () => repository.stored.map(({ id }) => id),
    snapshots: async () => repository.stored,
    async save(header: Omit<Snapshot, 'id'>, bytes: AsyncIterable<Uint8Array>) {
      const id = `snapshot-${files.size}`;
      files.set(id, await buffer(bytes));
      repository.stored = [...repository.stored, { ...header, id }];
    },
    async *read({ id }: Snapshot) {
      yield files.get(id);
    },
    async forget(ids: readonly string[]) {
      repository.stored = repository.stored.filter(({ id }) => !ids.includes(id));
    },
  };
  return repository;
}

/** It saves or imports whatever it is asked to. */
function willingStream(asked: string[], requests: object[]) {
  return {
    ended: new AbortController().signal,
    send: (request: { kind: string }) => (asked.push(request.kind), requests.push(request)),
    async *messages() {
      yield asked.at(-1) === 'saveVolumes' ? { kind: 'copied', pausedMs: 0 } : { kind: 'exit', exitCode: 0 };
    },
    async *chunks() {
      yield* [{ bytes: Buffer.from('files') }, { bytes: Buffer.of() }];
    },
    write: async () => {},
    widen: () => {},
    onMessage: () => {},
    close: () => {},
  };
}

/** `db` runs on n1 with the volume `data`, which has one backup. */
async function withBackup() {
  const world = await worldOf(1);
  const { store, clock } = world;
  const random = seededRandom(1);
  await world.cluster(5);
  await store.transact((tx) => {
    const Data = btoa('RESTIC_REPOSITORY=rest:https://backups.test\nRESTIC_PASSWORD=secret\n');
    tx.create('secret', { id: 'offsite', spec: { Name: 'offsite', Labels: {}, Data } });
    const { spec, rootCa, ...cluster } = tx.cluster();
    tx.update('cluster', {
      ...cluster,
      spec: { ...spec, Labels: { 'tscluster.backup-to': 'offsite' } },
      rootCa: { ...rootCa, joinTokens: { worker: '', manager: newJoinToken('', random) } },
    });
  });
  const Mounts = [{ Type: 'volume', Source: 'data', Target: '/d' }] as const;
  await world.spec('db', { TaskTemplate: { ContainerSpec: { Image: 'db:1', Mounts } } });
  await world.node('n2');
  const { stamp } = store.view.get('node', 'n1').claims[0];
  const folder = { name: 'data', usedBy: 'db.1', usedAt: 1, stamp };
  await store.transact((tx) => {
    const node = tx.get('node', 'n1');
    tx.update('node', { ...node, description: { ...node.description, reads: [claimsKind] } });
    applyReport(tx, 'n1', [{ ...folder }]);
  });

  const repository = memoryRepository();
  const leader = { isDeposed: false };
  const asked: string[] = [];
  const requests: object[] = [];
  const loop = new BackupLoop({
    store,
    clock,
    random,
    log: silentLog,
    repositoryOf: () => repository,
    confirmLead: async () => {
      if (leader.isDeposed) throw new ClusterError('unavailable', 'another manager leads');
    },
    openStream: async () => willingStream(asked, requests),
    ask: async () => ({ volumes: [{ labels: {}, ...folder, createdAt: 1, options: {} }] }),
  });
  const work = async (request: BackupRequest) => {
    const { ID } = loop.begin(request);
    while (!loop.job(ID, 0).IsOver) await world.advance(1_000);
    return loop.job(ID, 0);
  };
  const beginMove = (phase: MovePhase) => {
    const route = { volumes: ['data'], from: 'n1', to: 'n2', slots: ['db.1'] };
    return store.transact((tx) => tx.create('move', { id: 'move', ...route, phase, isAutomatic: false }));
  };
  expect((await work({ kind: 'run' })).Failures).toEqual([]);
  expect(asked.splice(0)).toEqual(['saveVolumes']);
  const savedVolumes = () => runsIn(repository.stored).map(({ volumes }) => volumes.map(({ volume }) => volume));
  return { world, store, repository, leader, asked, requests, folder, work, beginMove, savedVolumes };
}

const forcedRestore = { kind: 'restore', of: { volume: 'data' }, force: true } as const;

describe('a leader that has not heard of its successor', () => {
  test("completes no run, and leaves the successor's unfinished one alone", async () => {
    const { repository, leader, work, savedVolumes } = await withBackup();
    const unfinished = new Shelf('cluster').run('next', 0, { isCut: true }).snapshots;
    repository.stored = [...repository.stored, ...unfinished];
    leader.isDeposed = true;
    await work({ kind: 'run' });
    expect(repository.stored).toEqual(expect.arrayContaining([...unfinished]));
    expect(savedVolumes()).toEqual([['data']]);
    // To the one true leader, the same snapshots are what a crash has left.
    leader.isDeposed = false;
    await work({ kind: 'run' });
    expect(repository.stored).not.toContain(unfinished[0]);
  });

  test('replaces no files in a restore', async () => {
    const { store, leader, asked, work } = await withBackup();
    leader.isDeposed = true;
    expect((await work(forcedRestore)).Failures).toEqual([
      'cannot restore data: another manager leads; no files were changed',
    ]);
    expect(asked).toEqual([]);
    leader.isDeposed = false;
    await store.transact((tx) => endHold(tx, tx.cluster().volumeHolds[0].id));
    expect((await work(forcedRestore)).Failures).toEqual([]);
    expect(asked).toEqual(['importVolume']);
  });
});

test('files whose claim has gone on to another node do not become the newest backup', async () => {
  const { store, folder, work, savedVolumes } = await withBackup();
  // As a recovered store finds it: the disk knows of a later generation, and the claim does not.
  const stamp = { ...folder.stamp, supersededBy: folder.stamp.generation + 1 };
  await store.transact((tx) => applyReport(tx, 'n1', [{ ...folder, stamp }]));
  const { Failures } = await work({ kind: 'run' });
  expect(Failures).toEqual([expect.stringContaining('the node does not have the current files of data')]);
  expect(savedVolumes()).toEqual([['data'], []]);
});

test('a backup that has lost the snapshot of a volume is not called whole', async () => {
  const { repository, work } = await withBackup();
  expect((await work({ kind: 'check' })).Lines.at(-1)).toMatch(/is whole$/);
  repository.stored = repository.stored.filter(({ path }) => path !== '/volume-data.tar');
  const { Lines, Failures } = await work({ kind: 'check' });
  expect(Failures).toEqual(['the repository has lost 1 snapshot of this backup']);
  expect(Lines.join()).not.toContain('is whole');
});

test('a restored volume has the labels that it was saved with, and those of its mounts', async () => {
  const { world, repository, requests, folder, work } = await withBackup();
  const Mounts = [{ Type: 'volume', Source: 'data', Target: '/d', VolumeOptions: { Labels: { stack: 'shop' } } }];
  await world.spec('db', { TaskTemplate: { ContainerSpec: { Image: 'db:1', Mounts } } });
  // As 10407aa5 has written it.
  expect(repository.stored.flatMap(({ tags }) => tags).join()).not.toContain('label');
  await work(forcedRestore);
  expect(requests.at(-1).labels).toEqual({ stack: 'shop' });
  folder.labels = { 'a,b': 'c=d&é\n', empty: '', long: 'x'.repeat(5_000) };
  await work({ kind: 'run' });
  await work(forcedRestore);
  expect(requests.at(-1).labels).toEqual({ stack: 'shop', 'a,b': 'c=d&é\n', empty: '' });
});

test.each([
  ['dta', 'did you mean data?'],
  ['shop_files', 'the saved volumes are data'],
])('a restore of the unknown volume %s leads to the saved names', async (volume, hint) => {
  const { work } = await withBackup();
  expect((await work({ kind: 'restore', of: { volume } })).Failures).toEqual([expect.stringContaining(hint)]);
});

describe('a volume that moves', () => {
  test.each([
    ['copying', ['data'], []],
    ['stopping', [], [expect.stringContaining('the cluster is still moving volume "data"')]],
  ] as const)('is saved only while its tasks stay: a run during "%s" has %j', async (phase, volumes, failures) => {
    const { work, beginMove, savedVolumes } = await withBackup();
    await beginMove(phase);
    expect((await work({ kind: 'run' })).Failures).toEqual(failures);
    expect(savedVolumes().at(-1)).toEqual(volumes);
  });

  test('is not restored: its task goes on, with its files', async () => {
    const { world, asked, work, beginMove } = await withBackup();
    const [task] = world.running('db');
    await beginMove('copying');
    expect((await work(forcedRestore)).Failures).toEqual([expect.stringContaining('moving volume "data"')]);
    expect(asked).toEqual([]);
    expect(world.running('db').map(({ id }) => id)).toEqual([task.id]);
  });
});
