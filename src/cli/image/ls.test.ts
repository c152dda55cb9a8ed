import { expect, onTestFinished, test } from 'vitest';
import { FakeDaemon } from '../testing/fake-daemon.ts';

test('image ls passes its filters on', async () => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  daemon.on('GET', '/tscluster/images', () => ({ images: [], totalBytes: 0, warnings: [] }));
  expect((await daemon.run(['image', 'ls', '-f', 'label=a=b'])).code).toBe(0);
  expect(daemon.requests[0]?.query).toEqual({ filters: '{"label":{"a=b":true}}' });
});
