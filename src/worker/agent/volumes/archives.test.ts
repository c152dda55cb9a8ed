import { expect, test } from 'vitest';
import { ByteStream } from '../../../lib/byte-stream.ts';
import { memoryDuplex } from '../../../lib/testing/memory-duplex.ts';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import type { VolumeArchives } from '../../executor/port.ts';
import { serveArchive } from './archives.ts';

const archives: VolumeArchives = {
  export: ({ write }) => write(Buffer.alloc(1e6)),
  checkImport: async () => ({}),
  async import({ input }) {
    for await (const _ of input);
  },
};

test.each([
  [{ kind: 'exportVolume', isLive: false }, 1],
  [{ kind: 'exportVolume', isLive: true }, 10],
  [{ kind: 'importVolume' }, 10],
])('%j gives up on a client that stalls for %i min', async (request, minutes) => {
  const clock = new VirtualClock();
  const began = clock.monotonic();
  const stream = new ByteStream(memoryDuplex(clock).left);
  const served = serveArchive(stream, request, { executor: { volumes: { archives } }, clock });
  await expect(clock.settle(served, 3_600_000)).rejects.toThrow('stalled');
  expect(clock.monotonic() - began).toBe(minutes * 60_000);
});
