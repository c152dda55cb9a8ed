import { expect, test } from 'vitest';
import { pinImage } from './image.ts';

test('an image is pinned to its architectures; only 32-bit ARM is left open', () => {
  const Platforms = ['arm64', 'aarch64', 'arm'].map((architecture) => ({ architecture, os: 'linux' }));
  const answer = { Descriptor: { digest: `sha256:${'1'.repeat(64)}` }, Platforms };
  const spec = { Name: 'web', Labels: {}, Mode: { Global: {} }, TaskTemplate: { ContainerSpec: { Image: 'app:1' } } };
  const pinned = pinImage(spec, { image: 'app:1', tries: {}, answer, error: undefined }, expect.fail);
  expect(pinned.TaskTemplate.Placement?.Platforms).toEqual([
    { Architecture: 'arm64', OS: 'linux' },
    { Architecture: 'aarch64', OS: 'linux' },
    { OS: 'linux' },
  ]);
});
