import { buffer } from 'node:stream/consumers';
import { expect, test } from 'vitest';
import { ClusterError } from '../../lib/errors.ts';
import { archiveOf } from '../../lib/tar.ts';
import type { NodeReply } from '../../model/messages/node-request.ts';
import { Progress } from './context.ts';
import { refuseUnfitTarget } from './target-check.ts';

const node = { id: 'id', description: { hostname: 'n2' } };
const withRoom = (usableBytes: number, more = {}): NodeReply => ({
  target: { room: { path: '/volumes/data', freeBytes: usableBytes + 10_000, reserveBytes: 10_000, ...more } },
});
const filesOf = (count: number, size: number) =>
  buffer(archiveOf(Array.from({ length: count }, (_, at) => ({ name: `${at}`, size, content: [Buffer.alloc(size)] }))));

/** `read` tells how much of the archive it took, and whether the reader is still open. */
function check(reply: NodeReply | undefined, archive: Buffer, failure?: Error) {
  const read = { bytes: 0, isOpen: false };
  const repository = {
    async *read() {
      if (failure !== undefined) throw failure;
      read.isOpen = true;
      try {
        for (; read.bytes < archive.length; read.bytes += 1000) yield archive.subarray(read.bytes, read.bytes + 1000);
      } finally {
        read.isOpen = false;
      }
    },
  };
  const context = { ask: async () => reply, repository, progress: new Progress('id') };
  return { read, result: refuseUnfitTarget(context, { volume: 'data', bytes: archive.length }, node) };
}

test.each([
  ['does not answer', undefined],
  ['answers with an error', { error: 'its disk cannot be read' }],
  ['cannot tell its room', { target: {} }],
  ['has room', withRoom(100_000)],
  ['may compress the files', withRoom(0, { compresses: true })],
])('a node that %s passes, and the backup is not read', async (_, reply) => {
  const { read, result } = check(reply, await filesOf(1, 70_000));
  await expect(result).resolves.toBeUndefined();
  expect(read.bytes).toBe(0);
});

test("the node's refusal is passed on", async () => {
  const { result } = check({ target: { refusal: '/a is mounted' } }, await filesOf(1, 1));
  await expect(result).rejects.toThrow('node n2 cannot take it: /a is mounted');
});

test('files that would eat the reserve are refused with the figures, as soon as that is certain', async () => {
  const { read, result } = check(withRoom(69_999), await filesOf(1, 70_000));
  await expect(result).rejects.toMatchObject({
    kind: 'failed_precondition',
    message: expect.stringMatching(/has 71.68kB, and \/volumes\/data has 80kB free, of which 10kB must.*--node$/),
  });
  expect(read).toEqual({ bytes: 0, isOpen: false });
});

test('a disk without its reserve takes nothing', async () => {
  await expect(check(withRoom(-1, { compresses: true }), await filesOf(0, 0)).result).rejects.toThrow('too full');
});

test('an archive that is too large only by its headers passes', async () => {
  const archive = await filesOf(100, 512);
  await expect(check(withRoom(51_200), archive).result).resolves.toBeUndefined();
  await expect(check(withRoom(51_199), archive).result).rejects.toThrow('too full');
  const { read, result } = check(withRoom(archive.length - 1), archive);
  await result;
  expect(read).toEqual({ bytes: 0, isOpen: false });
});

test('an archive that cannot be measured passes, and a repository that cannot be read does not', async () => {
  const archive = Buffer.alloc(5_000, 'x');
  await expect(check(withRoom(100), archive).result).resolves.toBeUndefined();
  const failure = new ClusterError('failed_precondition', 'restic: no such snapshot');
  await expect(check(withRoom(100), archive, failure).result).rejects.toBe(failure);
});
