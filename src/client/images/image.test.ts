import { expect, test } from 'vitest';
import type { Client } from '../client.ts';
import { pinImage } from './image.ts';

test('an image is pinned to its architectures; only 32-bit ARM is left open', async () => {
  const Platforms = ['arm64', 'aarch64', 'arm'].map((architecture) => ({ architecture, os: 'linux' }));
  const distribution = async () => ({ Descriptor: { digest: `sha256:${'1'.repeat(64)}` }, Platforms });
  const spec = { Name: 'web', Labels: {}, Mode: { Global: {} }, TaskTemplate: { ContainerSpec: { Image: 'app:1' } } };
  const pinned = await pinImage({ images: { distribution } } as unknown as Client, spec, expect.fail);
  expect(pinned.TaskTemplate.Placement?.Platforms).toEqual([
    { Architecture: 'arm64', OS: 'linux' },
    { Architecture: 'aarch64', OS: 'linux' },
    { OS: 'linux' },
  ]);
});
