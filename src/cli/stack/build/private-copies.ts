/** Looks for the private files of a build's context in the image that was built. */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { posix } from 'node:path';
import { pipeline } from 'node:stream';
import { createGunzip } from 'node:zlib';
import type { LocalImage } from '../../../client/images/archive.ts';
import type { ArchiveFile } from '../../../client/images/archive-files.ts';
import { ClusterError, isKind } from '../../../lib/errors.ts';
import { readTar, toByteString } from '../../../lib/tar.ts';
import { printable } from '../../../lib/text.ts';
import type { Notice } from '../../../stack/deploy/notices.ts';
import type { Build } from '../../../stack/index.ts';
import type { ExposedFile } from './context.ts';
import { isTemplateName } from './env-files.ts';

export interface CheckedBuild {
  readonly build: Build;
  readonly image: LocalImage;
  readonly exposed: readonly ExposedFile[];
}

/** A file of an image that has the content of a private file. */
interface Copy {
  readonly of: ExposedFile;
  /** The path in the image, as a string of bytes. */
  readonly path: string;
}

/**
 * Refuses images that have a private file in any layer, with the same name and content. A file with
 * another name may be equal by chance, so this only returns warnings of such copies of env files.
 * Errors: `failed_precondition`.
 */
export async function checkPrivateCopies(builds: readonly CheckedBuild[]): Promise<readonly Notice[]> {
  const refusals = new Set<string>();
  const notices = new Map<string, Notice>();
  for (const { build, image, exposed } of builds) {
    for (const { of, path } of await findCopies(image, exposed)) {
      const shownPath = Buffer.from(posix.join('/', path), 'latin1').toString();
      const text = printable(
        `${of.what} is in the image ${build.image}, as ${shownPath}: ${of.remedy}, or add "${of.exception}" there if the image needs the file, which each access that may deploy can then read, even a limited one`,
      );
      if (of.names.map(toByteString).includes(posix.basename(path))) refusals.add(text);
      else if (of.isEnvFile && !isTemplateName(path))
        notices.set(text, { kind: 'secret-in-build', text, services: build.services });
    }
  }
  if (refusals.size === 0) return [...notices.values()];
  const lines = ['nothing was pushed or deployed, since everybody who gets an image can read its files:', ...refusals];
  throw new ClusterError('failed_precondition', lines.join('\n  '));
}

async function findCopies(image: LocalImage, exposed: readonly ExposedFile[]): Promise<readonly Copy[]> {
  // The builder has reported a file that it needs and cannot read.
  const sizes = await Promise.all(exposed.map(async ({ path }) => (await stat(path).catch(() => undefined))?.size));
  const wanted = new Set(sizes.filter((size) => size !== undefined && size > 0));
  if (wanted.size === 0) return [];
  const copies: Copy[] = [];
  const layers = [image, ...image.children]
    .filter(({ platforms }) => platforms.length > 0)
    .flatMap((one) => one.layers);
  for (const layer of new Map(layers.map((one) => [one.digest, one])).values()) {
    for (const { path, size, digest } of await hashFiles(layer, wanted)) {
      for (const of of exposed.filter((_, at) => sizes[at] === size))
        if ((await hashOnce(of)) === digest) copies.push({ of, path });
    }
  }
  return copies;
}

/**
 * Hashes those files of a layer that have one of these sizes. Builders write their layers as
 * ordinary tar archives, plain or with gzip. A layer of another form is the base image's, and is
 * skipped.
 */
async function hashFiles(layer: ArchiveFile, sizes: ReadonlySet<number | undefined>) {
  const files: { readonly path: string; readonly size: number; readonly digest: string }[] = [];
  if (layer.compression === 'zstd') return files;
  // An error of the pipeline also ends the reading of its last stream.
  const bytes = layer.compression === 'gzip' ? pipeline(layer.read(), createGunzip(), () => {}) : layer.read();
  try {
    for await (const { entry, content } of readTar(bytes, { isBackup: true }))
      if (sizes.has(entry.size)) files.push({ path: entry.name, size: entry.size, digest: await hash(content) });
  } catch (error) {
    if (!isKind(error, 'invalid')) throw error;
  }
  return files;
}

const digests = new WeakMap<ExposedFile, Promise<string | undefined>>();

function hashOnce(file: ExposedFile): Promise<string | undefined> {
  return digests.getOrInsertComputed(file, () => hash(createReadStream(file.path)).catch(() => undefined));
}

async function hash(content: AsyncIterable<Buffer>): Promise<string> {
  const sum = createHash('sha256');
  for await (const part of content) sum.update(part);
  return sum.digest('hex');
}
