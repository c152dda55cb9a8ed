/** Sends an image to a manager's `/v2/`, without the blobs that the manager has already. */
import { Readable } from 'node:stream';
import { createGzip } from 'node:zlib';
import { Semaphore } from '../../lib/semaphore.ts';
import type { ManifestName } from '../../model/messages/cluster-images.ts';
import { DaemonError } from '../errors.ts';
import type { Transport } from '../transport.ts';
import type { LocalImage } from './archive.ts';
import type { ArchiveFile } from './archive-files.ts';

export interface Pushed {
  readonly layers: number;
  readonly sentLayers: number;
  /** The size of the sent layers, as stored. */
  readonly sentBytes: number;
}

const uploadsMax = 3;
/**
 * How often a manifest is sent while the manager asks the client to wait. The manager itself waits
 * 20 s each time.
 */
const waitsMax = 30;

export async function pushImage(
  http: Transport,
  image: LocalImage,
  { repository, reference, standsFor, builtFor }: ManifestName,
  onWait: (why: string) => void,
): Promise<Pushed> {
  const base = `/v2/${repository}`;
  const parts = [...image.children, image];
  const layers = new Map(parts.flatMap((part) => part.layers).map((layer) => [layer.digest, layer]));
  const sent = await sendMissing(http, base, [...layers.values(), ...parts.flatMap(({ config }) => config ?? [])]);
  const put = async ({ mediaType, body }: LocalImage, as: string, query = {}) => {
    for (let waits = 1; ; waits++) {
      try {
        const call = { query, headers: { 'Content-Type': mediaType }, upload: Readable.from(body) };
        return await http.send('PUT', `${base}/manifests/${as}`, call);
      } catch (error) {
        if (!(error instanceof DaemonError) || error.status !== 429 || waits === waitsMax) throw error;
        onWait(error.message);
      }
    }
  };
  for (const child of image.children) await put(child, child.digest);
  await put(image, reference, { standsFor: standsFor?.name, registryDigest: standsFor?.digest, builtFor });
  const sizes = sent.filter(({ digest }) => layers.has(digest)).map(({ size }) => size);
  return { layers: layers.size, sentLayers: sizes.length, sentBytes: sizes.reduce((sum, size) => sum + size, 0) };
}

/**
 * Sends the blobs that the manager lacks, and returns them. The first failure ends the other
 * uploads.
 */
async function sendMissing(http: Transport, base: string, blobs: readonly ArchiveFile[]): Promise<ArchiveFile[]> {
  const failed = new AbortController();
  const { signal } = failed;
  const sent: ArchiveFile[] = [];
  const send = async (blob: ArchiveFile) => {
    try {
      return void (await http.send('HEAD', `${base}/blobs/${blob.digest}`, { signal }));
    } catch (error) {
      // An answer to HEAD has no message. The upload gets the same refusal, with its reason.
      if (!(error instanceof DaemonError)) throw error;
    }
    const bytes = Readable.from(blob.read(), { objectMode: false }).on('error', (error) => failed.abort(error));
    const zips = blob.compression === undefined && http.address.kind !== 'unix';
    await http.send('POST', `${base}/blobs/uploads/`, {
      query: { digest: blob.digest },
      headers: { 'Content-Type': 'application/octet-stream', ...(zips && { 'Content-Encoding': 'gzip' }) },
      upload: zips ? bytes.pipe(createGzip({ level: 1, chunkSize: 256 * 1024 })) : bytes,
      signal,
    });
    sent.push(blob);
  };
  const turns = new Semaphore(uploadsMax);
  await Promise.all(
    blobs.map((blob) => turns.run(async () => signal.aborted || send(blob).catch((error) => failed.abort(error)))),
  );
  signal.throwIfAborted();
  return sent;
}
