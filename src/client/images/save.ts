/**
 * Reads pushed images from a manager's `/v2/` into an archive. Like that of Docker 25, it is an OCI
 * layout with Docker's `manifest.json`, which is all that earlier versions read.
 */
import { createHash } from 'node:crypto';
import { readUpTo } from '../../lib/chunks.ts';
import { ClusterError, isKind } from '../../lib/errors.ts';
import { archiveOf, type TarFile } from '../../lib/tar.ts';
import {
  choosePlatform,
  type Descriptor,
  declaredType,
  type IndexEntry,
  indexTypes,
  type Manifest,
  parseManifest,
} from '../../model/images/manifest.ts';
import { manifestBytesMax } from '../../model/messages/cluster-images.ts';
import { canonicalName, parseImageReference } from '../../model/values/image-reference.ts';
import type { Transport } from '../transport.ts';

export interface SavedImage {
  readonly repository: string;
  readonly digest: string;
  /** The names that the image gets in the archive, in short form: `shop/web:1`. */
  readonly names: readonly string[];
}

interface Source {
  readonly http: Transport;
  readonly repository: string;
  readonly signal: AbortSignal | undefined;
}

interface Document extends Descriptor {
  readonly body: Buffer;
  readonly manifest: Manifest;
}

/** Yields the archive. Only the manifests are held in memory, and all are read before any byte. */
export async function* saveImages(
  http: Transport,
  images: readonly SavedImage[],
  signal?: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const blobs = new Map<string, TarFile>();
  const [listed, indexed]: [object[], object[]] = [[], []];
  for (const { repository, digest, names } of images) {
    const source = { http, repository, signal };
    const top = (await readDocument(source, digest)) ?? (await explainMissing(source, digest));
    const children = await readChildren(source, top);
    const add = (blob: Descriptor, content: TarFile['content']) =>
      blobs.set(blob.digest, { name: formatPath(blob), size: blob.size, content });
    for (const document of [top, ...children.values()]) {
      add(document, [document.body]);
      for (const blob of listBlobs(document)) add(blob, readBlob(source, blob));
    }
    const [Config, ...Layers] = listBlobs(chooseChild(children) ?? top).map(formatPath);
    listed.push({ Config, RepoTags: names.length === 0 ? null : names, Layers });
    const entry = { mediaType: top.mediaType, digest, size: top.size };
    indexed.push(...(names.length === 0 ? [entry] : names.map((name) => ({ ...entry, annotations: annotate(name) }))));
  }
  // The lists come last, so that no program takes an archive that was cut off for a whole one.
  yield* archiveOf([
    ...blobs.values(),
    makeJsonFile('oci-layout', { imageLayoutVersion: '1.0.0' }),
    makeJsonFile('index.json', { schemaVersion: 2, mediaType: indexTypes[1], manifests: indexed }),
    makeJsonFile('manifest.json', listed),
  ]);
}

/** Reads a manifest or an index. Returns undefined if the manager does not serve it. */
async function readDocument({ http, repository, signal }: Source, digest: string): Promise<Document | undefined> {
  try {
    const body = await readUpTo(
      http.stream('GET', `/v2/${repository}/manifests/${digest}`, { signal }),
      manifestBytesMax,
    );
    signal?.throwIfAborted();
    if (body === undefined || `sha256:${createHash('sha256').update(body).digest('hex')}` !== digest)
      throw describeDamage(repository, digest);
    const manifest = parseManifest(body, '');
    return { mediaType: declaredType(body, manifest), digest, size: body.length, body, manifest };
  } catch (error) {
    if (isKind(error, 'not_found')) return undefined;
    throw error;
  }
}

/** Throws the reason why a manager does not serve an image that it lists. */
async function explainMissing({ http, repository }: Source, digest: string): Promise<never> {
  // A limited access finds no manifest, but a request for tags tells it that it may not pull.
  await http.send('GET', `/v2/${repository}/tags/list`).catch((error: unknown) => {
    if (!isKind(error, 'not_found')) throw error;
  });
  const advice = 'try again in a moment, or ask another manager. "tscluster image ls" shows how many have one';
  throw new ClusterError('failed_precondition', `this manager has no copy of ${repository}@${digest}: ${advice}`);
}

/** Reads the manifests of an index. It may list platforms that were never pushed. */
async function readChildren(source: Source, { manifest }: Document): Promise<ReadonlyMap<IndexEntry, Document>> {
  const children = new Map<IndexEntry, Document>();
  for (const entry of manifest.kind === 'index' ? manifest.entries : []) {
    const child = await readDocument(source, entry.digest);
    if (child !== undefined) children.set(entry, child);
  }
  return children;
}

/**
 * Chooses the one platform that `manifest.json` can list: this machine's, or else the first. The
 * platform `unknown` marks an attestation.
 */
function chooseChild(children: ReadonlyMap<IndexEntry, Document>): Document | undefined {
  const entries = [...children.keys()].filter(({ platform }) => platform?.os !== 'unknown');
  const architecture = process.arch === 'x64' ? 'amd64' : process.arch;
  try {
    return children.get(choosePlatform(entries, { os: 'linux', architecture, variant: '' }));
  } catch {
    return entries[0] && children.get(entries[0]);
  }
}

/** Lists a manifest's config, and then its layers. */
function listBlobs({ manifest }: Document): readonly Descriptor[] {
  return manifest.kind === 'image' ? [manifest.config, ...manifest.layers] : [];
}

/** Streams a blob, and checks it: the archive may soon be the image's only copy. */
async function* readBlob({ http, repository, signal }: Source, { digest }: Descriptor): AsyncGenerator<Buffer> {
  const hash = createHash('sha256');
  for await (const chunk of http.stream('GET', `/v2/${repository}/blobs/${digest}`, { signal })) {
    hash.update(chunk);
    yield chunk;
  }
  signal?.throwIfAborted();
  if (`sha256:${hash.digest('hex')}` !== digest) throw describeDamage(repository, digest);
}

function describeDamage(repository: string, digest: string): ClusterError {
  return new ClusterError('internal', `the part ${digest} of ${repository} has arrived damaged: try again`);
}

function annotate(name: string): Readonly<Record<string, string | undefined>> {
  const reference = parseImageReference(name);
  return { 'io.containerd.image.name': canonicalName(reference), 'org.opencontainers.image.ref.name': reference.tag };
}

function formatPath({ digest }: Descriptor): string {
  return `blobs/${digest.replace(':', '/')}`;
}

function makeJsonFile(name: string, value: unknown): TarFile {
  const body = Buffer.from(JSON.stringify(value));
  return { name, size: body.length, content: [body] };
}
