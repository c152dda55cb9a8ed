import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { beforeEach, expect, test } from 'vitest';
import { FolderBlobs } from '../../dev/blobs.ts';
import { seededRandom } from '../../lib/random.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { sha256 } from '../../worker/registry/manifest.ts';
import { Uploads } from './uploads.ts';

const clock = new VirtualClock();
const random = seededRandom(1);
let blobs: FolderBlobs;
let uploads: Uploads;

beforeEach(async () => {
  const dir = await mkdtemp(join(tmpdir(), 'uploads-'));
  blobs = Object.assign(new FolderBlobs(dir), { room: async () => ({ freeBytes: 1e9, totalBytes: 1e9 }) });
  uploads = new Uploads({ blobs, clock, random });
  return () => blobs.release('none').then(() => rm(dir, { recursive: true }));
});

async function begun(text: string): Promise<string> {
  const id = await uploads.begin();
  await uploads.append(id, Readable.from([Buffer.from(text)]));
  return id;
}

async function pass(minutes: number): Promise<void> {
  await clock.advance(minutes * 60_000);
  await uploads.expire(await blobs.owners());
}

test('an abandoned push is freed after an hour, also if its client still hangs', async () => {
  await uploads.commit(await begun('whole'), sha256('whole'));
  const id = await begun('half');
  const hanging = uploads.append(id, new PassThrough()).catch((error) => error);
  await expect(uploads.commit(id, sha256('half'))).rejects.toMatchObject({ code: 'BLOB_UPLOAD_INVALID' });
  await pass(59);
  expect([uploads.size(id), await blobs.size(sha256('whole'))]).toEqual([4, 5]);
  await pass(1);
  expect(await hanging).toMatchObject({ code: 'BLOB_UPLOAD_UNKNOWN' });
  await expect.poll(() => blobs.owners()).toEqual([]);
  expect(await blobs.size(sha256('whole'))).toBeUndefined();
});

test('the next daemon frees what a push left, but no copy of an image', async () => {
  await uploads.put(sha256('left'), Buffer.from('left'));
  await blobs.pin(sha256('image'), []);
  uploads = new Uploads({ blobs, clock, random });
  await pass(0);
  expect(await blobs.owners()).toHaveLength(2);
  await pass(60);
  expect(await blobs.owners()).toEqual([sha256('image')]);
});

test('wrong bytes are refused, also for a digest that is here', async () => {
  await uploads.commit(await begun('right'), sha256('right'));
  const id = await begun('wrong');
  await expect(uploads.commit(id, sha256('right'))).rejects.toMatchObject({ code: 'DIGEST_INVALID' });
  expect(() => uploads.size(id)).toThrow('no such upload');
});

test('the 17th upload is refused until another has been idle for a minute', async () => {
  const first = await uploads.begin();
  for (let count = 1; count < 16; count++) await uploads.begin();
  await expect(uploads.begin()).rejects.toMatchObject({ code: 'TOOMANYREQUESTS' });
  await pass(1);
  await uploads.begin();
  expect(() => uploads.size(first)).toThrow('no such upload');
});
