import { expect, onTestFinished, test } from 'vitest';
import { FakeDaemon } from '../testing/fake-daemon.ts';

test('image ls shows origin and copies', async () => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  const kept = (origin: string, ...holders: string[]) => ({ kept: { origin, holders, managers: 3 } });
  const common = { digest: 'sha256:1', hostname: 'n1', storedAt: 0, sizeBytes: 1, neededBy: [] };
  const kinds = [kept('pushed'), kept('pulled', 'n1', 'n2'), { usedAt: 0 }, {}];
  const images = kinds.map((kind, at) => ({ ...common, ...kind, name: `app:${at}` }));
  daemon.on('GET', '/tscluster/images', () => ({ images, totalBytes: 0, warnings: [] }));
  const { stdout } = await daemon.run(['image', 'ls', '--format', '{{.Origin}},{{.Copies}}']);
  expect(stdout).toBe('pushed,lost\npulled,2/3\npulled,\nimported,\n');
});

test('image ls passes its filters on', async () => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  daemon.on('GET', '/tscluster/images', () => ({ images: [], totalBytes: 0, warnings: [] }));
  expect((await daemon.run(['image', 'ls', '-f', 'label=a=b'])).code).toBe(0);
  expect(daemon.requests[0]?.query).toEqual({ filters: '{"label":{"a=b":true}}' });
});
