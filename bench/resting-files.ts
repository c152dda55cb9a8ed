/**
 * Random files, which no program can compress or skip. A node takes files for busy in their first
 * minute, so all rounds share them, and only the first one waits.
 */
import { mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { settleMs } from '../src/worker/storage/changed-files.ts';
import { must } from '../test/e2e/hosts.ts';

export interface RestingFiles {
  readonly mb: number;
  /** As `split` takes it. */
  readonly fileSize: string;
}

const fill = 'cd "$1"; head -c "$2" /dev/urandom | split -a 6 -b "$3"; sync -f .';
const spareFolders = new Map<string, string>();

/** Keeps the files in a folder inside `volume` while `work` runs. */
export async function withRestingFiles<T>(files: RestingFiles, volume: string, work: () => Promise<T>): Promise<T> {
  const key = `${files.mb} ${files.fileSize}`;
  const folder = spareFolders.get(key) ?? (await makeFiles(files));
  spareFolders.delete(key);
  renameSync(folder, join(volume, 'resting'));
  const result = await work();
  renameSync(join(volume, 'resting'), folder);
  spareFolders.set(key, folder);
  return result;
}

async function makeFiles({ mb, fileSize }: RestingFiles): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'tscluster-resting-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  await must('sh', ['-ec', fill, 'sh', folder, String(Math.round(mb * 1e6)), fileSize]);
  if (mb > 0) await pause(settleMs);
  return folder;
}
