/**
 * The images in an archive of `docker save`, podman, buildah, skopeo or ctr. An archive lists them
 * in Docker's `manifest.json`, in the `index.json` of an OCI layout, or in both.
 */
import { createHash } from 'node:crypto';
import type { FileHandle } from 'node:fs/promises';
import { posix } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { asList, isRecord } from '../../lib/record.ts';
import {
  checkLayerCount,
  type Descriptor,
  type ImagePlatform,
  indexTypes,
  manifestTypes,
  parseImageConfig,
  parseManifest,
} from '../../model/images/manifest.ts';
import { manifestBytesMax } from '../../model/messages/cluster-images.ts';
import { type ArchiveFile, type ArchiveFiles, listFiles, refused } from './archive-files.ts';

/** A manifest and what it lists: a config and layers, or the manifests of an index. */
export interface LocalImage extends Descriptor {
  readonly body: Buffer;
  /** Empty for an image that cannot run, such as an attestation. */
  readonly platforms: readonly ImagePlatform[];
  readonly config?: ArchiveFile;
  readonly layers: readonly ArchiveFile[];
  readonly children: readonly LocalImage[];
}

export interface ArchivedImage {
  readonly name: string | undefined;
  readonly image: LocalImage;
}

const oci = 'application/vnd.oci.image';

/**
 * Reads the images of an archive: one for each name, and at least one. All content is verified.
 * Errors: `invalid`.
 */
export async function readImages(archive: FileHandle): Promise<readonly ArchivedImage[]> {
  const files = await listFiles(archive);
  for (const [path, { digest }] of files) {
    const [, hex] = /^blobs\/sha256\/(\w{64})$/.exec(path) ?? /^(\w{64})\.json$/.exec(path) ?? [];
    if (hex !== undefined && digest !== `sha256:${hex}`) throw damaged(path);
  }
  const index = files.has('index.json') ? await parsed(files, 'index.json', indexEntries) : [];
  // Docker 25 wrote wrong manifests. Its own list, `manifest.json`, is right, but has only one
  // platform of an index.
  const usesList =
    files.has('manifest.json') && !index.some(({ mediaType }) => indexTypes.includes(mediaType as never));
  const found = await (usesList ? listedImages(files) : layoutImages(files, index));
  const images = found.filter(({ image }) => image.platforms.length > 0);
  if (images.length === 0) throw refused('it has no image; make it with "docker save", not with "docker export"');
  return [...new Set(images.map(({ name }) => name))].flatMap((name) => {
    const same = new Map(images.filter((one) => one.name === name).map(({ image }) => [image.digest, image]));
    if (name === undefined) return [...same.values()].map((image): ArchivedImage => ({ name, image }));
    // podman and buildah put `localhost/` before a name that has no registry.
    return [{ name: name.replace(/^localhost\//, ''), image: joinPlatforms([...same.values()]) }];
  });
}

/** Joins the images of several platforms into an index. A single image is returned as it is. */
export function joinPlatforms(images: readonly LocalImage[]): LocalImage {
  if (images.length === 1 && images[0] !== undefined) return images[0];
  const children = images
    .flatMap((image) => (image.config === undefined ? image.children : [image]))
    .filter(({ platforms }) => platforms.length > 0);
  const manifests = children.flatMap(({ mediaType, digest, size, platforms }) =>
    platforms.map((one) => ({ mediaType, digest, size, platform: { ...one, variant: one.variant || undefined } })),
  );
  return { ...written(indexTypes[1], { manifests }), ...indexOf(children) };
}

async function listedImages(files: ArchiveFiles): Promise<ArchivedImage[]> {
  const images: ArchivedImage[] = [];
  for (const listed of asList(await parsed(files, 'manifest.json', jsonOf)).filter(isRecord)) {
    const { config, platforms, diffIds } = await configOf(files, String(listed['Config']));
    const layers = asList(listed['Layers']).map((path, at) => {
      const layer = fileAt(files, String(path));
      if (layer.compression === undefined && layer.digest !== diffIds[at]) throw damaged(String(path));
      return layer;
    });
    if (layers.length !== diffIds.length) throw damaged('manifest.json');
    checkLayerCount(layers.length);
    // Plain layers stay plain: another version of gzip would give an image another digest.
    const manifest = written(manifestTypes[1], {
      config: describe('config.v1+json', config),
      layers: layers.map((layer) => describe('layer.v1.tar', layer)),
    });
    const image = { ...manifest, platforms, config, layers, children: [] };
    const names = asList(listed['RepoTags']).map(String);
    for (const name of names.length === 0 ? [undefined] : names) images.push({ name, image });
  }
  return images;
}

type NamedEntry = Descriptor & Pick<ArchivedImage, 'name'>;

function indexEntries(body: Buffer): readonly NamedEntry[] {
  const { manifests } = jsonOf(body) as { manifests?: { annotations?: Readonly<Record<string, string>> }[] | null };
  // Docker 25 lists nothing for an image without a name.
  const index = manifests ? parseManifest(body, indexTypes[1]) : undefined;
  return (index?.kind === 'index' ? index.entries : []).map((entry, at) => {
    const notes = manifests?.[at]?.annotations ?? {};
    const name = String(notes['io.containerd.image.name'] ?? notes['org.opencontainers.image.ref.name'] ?? '');
    // The second annotation may be only a tag.
    return { ...entry, name: /[/:]/.test(name) ? name : undefined };
  });
}

async function layoutImages(files: ArchiveFiles, index: readonly NamedEntry[]): Promise<ArchivedImage[]> {
  const images: ArchivedImage[] = [];
  for (const entry of index) images.push({ name: entry.name, image: await layoutImage(files, entry) });
  return images;
}

/**
 * Reads an image or an index of an OCI layout. Manifests keep their bytes, and so their digests.
 */
async function layoutImage(files: ArchiveFiles, entry: Descriptor): Promise<LocalImage> {
  const { manifest, ...own } = await manifestOf(files, entry);
  if (manifest.kind === 'image') {
    const { config, platforms } = await configOf(files, pathOf(manifest.config));
    const layers = manifest.layers.map((layer) => fileAt(files, pathOf(layer)));
    return { ...own, platforms, config, layers, children: [] };
  }
  // Docker saves the whole index, but only the platforms that it has pulled.
  const has = (blob: Descriptor) => files.has(pathOf(blob));
  const children: LocalImage[] = [];
  for (const child of manifest.entries.filter(has)) {
    const inner = (await manifestOf(files, child)).manifest;
    if (inner.kind === 'image' && [inner.config, ...inner.layers].every(has))
      children.push(await layoutImage(files, child));
  }
  const index = { ...own, ...indexOf(children) };
  if (index.platforms.length === 0) throw refused(`no platform of ${entry.digest} is complete; pull and save it again`);
  return index;
}

async function manifestOf(files: ArchiveFiles, entry: Descriptor) {
  const { mediaType, digest } = entry;
  const read = (body: Buffer) => ({
    mediaType,
    digest,
    size: body.length,
    body,
    manifest: parseManifest(body, mediaType),
  });
  const listLayers = (body: Buffer) => asList((jsonOf(body) as { layers?: unknown }).layers);
  checkLayerCount((await parsed(files, pathOf(entry), listLayers)).length);
  return parsed(files, pathOf(entry), read);
}

async function configOf(files: ArchiveFiles, path: string) {
  const { os, architecture, variant, diffIds } = await parsed(files, path, parseImageConfig);
  const platforms = ['', 'unknown'].includes(os) ? [] : [{ architecture, os, variant }];
  return { config: fileAt(files, path), platforms, diffIds };
}

function indexOf(children: readonly LocalImage[]) {
  return { children, layers: [], platforms: children.flatMap(({ platforms }) => platforms) };
}

function written(mediaType: string, fields: object) {
  const body = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType, ...fields }));
  return { mediaType, body, size: body.length, digest: `sha256:${createHash('sha256').update(body).digest('hex')}` };
}

function describe(type: string, { digest, size, compression }: ArchiveFile): Descriptor {
  return { mediaType: `${oci}.${type}${compression === undefined ? '' : `+${compression}`}`, digest, size };
}

const pathOf = ({ digest }: Descriptor) => `blobs/${digest.replace(':', '/')}`;
const jsonOf = (body: Buffer): unknown => JSON.parse(body.toString());
const damaged = (path: string) => refused(`${path} is damaged; save or copy the archive again`);

function fileAt(files: ArchiveFiles, path: string): ArchiveFile {
  const file = files.get(posix.normalize(path));
  if (file === undefined) throw refused(`${path} is missing, or is a link that leaves the archive`);
  return file;
}

async function parsed<T>(files: ArchiveFiles, path: string, parse: (body: Buffer) => T): Promise<T> {
  const file = fileAt(files, path);
  if (file.size > manifestBytesMax) throw refused(`${path} has more than ${manifestBytesMax} bytes`);
  const body = await buffer(file.read());
  try {
    return parse(body);
  } catch {
    throw damaged(path);
  }
}
