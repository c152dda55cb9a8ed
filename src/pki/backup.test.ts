import { expect, test } from 'vitest';
import { defaultClusterSpec } from '../model/defaults.ts';
import type { Cluster } from '../model/objects.ts';
import { openBackup, sealBackup } from './backup.ts';

const token = (letter: string) => `SWMTKN-1-${letter.repeat(50)}-${letter.repeat(25)}`;
const unlockKey = `SWMKEY-1-${'k'.repeat(42)}w`;
const cluster: Cluster = {
  id: 'cluster',
  meta: { version: 1, createdAt: 0, updatedAt: 0 },
  spec: defaultClusterSpec,
  rootCa: { certPem: '', keyPem: '', joinTokens: { worker: token('w'), manager: token('m') } },
  removedNodes: {},
  nextRaftId: 2,
};
const state = 'the whole state\n'.repeat(10_000);
const madeAt = Date.UTC(2026, 11, 21);

async function* slices() {
  for (let at = 0; at < state.length; at += 50_000) yield Buffer.from(state.slice(at, at + 50_000));
}

async function backup(of: Cluster = cluster): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of sealBackup(of, slices(), madeAt)) chunks.push(chunk);
  return Buffer.concat(chunks);
}

async function read(file: Uint8Array, secret: string): Promise<string> {
  let text = '';
  for await (const chunk of openBackup(file, secret).snapshot()) text += Buffer.from(chunk).toString();
  return text;
}

test('a backup opens with the join token of managers, also inside a command, and with the unlock key', async () => {
  const file = await backup({ ...cluster, unlockKey });
  expect(openBackup(file, token('m'))).toMatchObject({ clusterId: 'cluster', madeAt });
  for (const secret of [token('m'), `tscluster join --token ${token('m')} 10.0.0.1:2377`, ` ${unlockKey}\n`])
    expect(await read(file, secret)).toBe(state);
  expect(file.includes('the whole state')).toBe(false);
  expect(file.length).toBeLessThan(state.length / 10);
});

test('no other secret opens it, not even the join token of workers', async () => {
  const file = await backup();
  for (const secret of [token('w'), token('x'), unlockKey])
    expect(() => openBackup(file, secret)).toThrow(/that the cluster had on 2026-12-21/);
  expect(() => openBackup(file, 'SWMTKN-1-cut')).toThrow('was it copied whole?');
});

test('a file that was cut, changed or is none says so', async () => {
  const file = await backup();
  const changed = Buffer.from(file);
  changed.writeUInt8(changed.readUInt8(file.length - 40) ^ 1, file.length - 40);
  const renamed = Buffer.from(file.toString('latin1').replace('"cluster"', '"clusteR"'), 'latin1');
  for (const damaged of [file.subarray(0, -1), file.subarray(0, file.length / 2), changed, renamed])
    expect(() => openBackup(damaged, token('m'))).toThrow('this backup is damaged');
  for (const other of ['', '{}\n', 'some text', '{"tscluster":"context"}\n'])
    expect(() => openBackup(Buffer.from(other), token('m'))).toThrow('this file is not a tscluster backup');
  const later = Buffer.from(file.toString('latin1').replace('"format":1', '"format":2'), 'latin1');
  expect(() => openBackup(later, token('m'))).toThrow('use a newer tscluster');
});
