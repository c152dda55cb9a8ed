/** What a real manager does not do on demand. test/integration/slow/own-images.test.ts has the rest. */
import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { expect, onTestFinished, test, vi } from 'vitest';
import { createClient } from '../../client/index.ts';
import { PushError } from '../../model/messages/cluster-images.ts';
import { TestApi } from '../testing/fake-node.ts';

async function setUp(own: object) {
  const api = await TestApi.make();
  const images = { blobSize: vi.fn(), beginUpload: vi.fn(), abortUpload: vi.fn(async () => {}), ...own };
  api.node.images = images;
  const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
  const client = createClient({ host: url.replace('http', 'tcp') });
  onTestFinished(() => api.app.close());
  const waits: string[] = [];
  const push = (...layers: object[]) => {
    const image = { mediaType: 'application/json', body: Buffer.from('{}'), layers, children: [] };
    return client.images.push(image, { repository: 'a', reference: '1' }, (why) => waits.push(why));
  };
  return { images, push, waits };
}

const part = randomBytes(1024 * 1024);

test.each([undefined, 'gzip'])('a disk that fills in the middle of a layer gives 507 (%s)', async (compression) => {
  const { images, push } = await setUp({
    async appendUpload(_id: string, bytes: AsyncIterable<Buffer>) {
      await bytes[Symbol.asyncIterator]().next();
      throw new PushError('DISK_FULL', 'the disk is full');
    },
  });
  const layer = { digest: 'sha256:1', compression, read: () => Readable.from(Array(100_000).fill(part)) };
  await expect(push(layer)).rejects.toMatchObject({ status: 507, message: 'the disk is full' });
  expect(images.abortUpload).toHaveBeenCalledOnce();
});

test.each([undefined, 'gzip'])('a client that fails in the middle leaves no upload (%s)', async (compression) => {
  const appendUpload = vi.fn((_id, bytes) => Readable.from(bytes).toArray());
  const { images, push } = await setUp({ appendUpload });
  async function* read() {
    yield part;
    await expect.poll(() => appendUpload).toHaveBeenCalled();
    throw new Error('input/output error');
  }
  await expect(push({ digest: 'sha256:1', compression, read })).rejects.toThrow('input/output error');
  await expect.poll(() => images.abortUpload).toHaveBeenCalledOnce();
});

test('a push waits until a majority holds the image, and fails if none ever does', async () => {
  const alone = { digest: 'sha256:1', warning: 'one of three has it' };
  const putManifest = vi.fn(async () => alone);
  const { push, waits } = await setUp({ putManifest });
  putManifest.mockResolvedValueOnce(alone).mockResolvedValueOnce({ digest: 'sha256:1' });
  await push();
  expect(waits).toEqual([alone.warning]);
  await expect(push()).rejects.toMatchObject({ status: 429, message: alone.warning });
});
