/** Small images, and their push to a manager. */
import type { ClusterImages } from '../../src/model/messages/cluster-images.ts';
import { sha256 } from '../../src/worker/registry/manifest.ts';
import type { HostBlobs } from './blobs.ts';

export interface TestImage {
  readonly digest: string;
  readonly body: Buffer;
  /** All but the top manifest. */
  readonly blobs: readonly Buffer[];
}

const json = (value: unknown) => Buffer.from(JSON.stringify(value));
const descriptor = (bytes: Buffer) => ({ digest: sha256(bytes), size: bytes.length });

/** All images share their first layer. The last blob is the image's own layer. */
export function imageOf(text: string, { bytes = 100_000, os = 'linux', architecture = 'amd64' } = {}): TestImage {
  const layers = [Buffer.alloc(1_000, 'base'), Buffer.alloc(bytes, `${text} `)];
  const config = json({ os, architecture, rootfs: { diff_ids: layers.map(sha256) } });
  const body = json({ schemaVersion: 2, config: descriptor(config), layers: layers.map(descriptor) });
  return { digest: sha256(body), body, blobs: [config, ...layers] };
}

export function indexOf(...images: readonly TestImage[]): TestImage {
  const manifests = images.map(({ body, blobs }) => ({ ...descriptor(body), platform: JSON.parse(String(blobs[0])) }));
  const body = json({ schemaVersion: 2, manifests });
  return { digest: sha256(body), body, blobs: images.flatMap((image) => [image.body, ...image.blobs]) };
}

export async function* partsOf(...parts: readonly Buffer[]) {
  yield* parts;
}

export async function upload(images: ClusterImages, blobs: readonly Buffer[]): Promise<void> {
  for (const blob of blobs) {
    if ((await images.blobSize(sha256(blob))) !== undefined) continue;
    const id = await images.beginUpload();
    await images.appendUpload(id, partsOf(blob));
    await images.commitUpload(id, sha256(blob));
  }
}

export async function push(images: ClusterImages, { body, blobs }: TestImage, reference: string) {
  await upload(images, blobs);
  return images.putManifest({ repository: 'shop/web', reference }, { mediaType: '', body }, 'access:ci');
}

export function holds(host: { readonly blobs: HostBlobs }, { body, blobs }: TestImage): boolean {
  return [body, ...blobs].every((blob) => host.blobs.get(sha256(blob))?.equals(blob) === true);
}
