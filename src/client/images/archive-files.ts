/** The files of a tar archive, with their digests. They are read in place: nothing is unpacked. */
import { createHash, randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { type FileHandle, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import { invalid, messageOf } from '../../lib/errors.ts';
import { blockBytes, padding, readTar } from '../../lib/tar.ts';
import { codeOf, fileError } from '../../lib/user-file.ts';

export interface ArchiveFile {
  readonly digest: string;
  readonly size: number;
  readonly compression: 'gzip' | 'zstd' | undefined;
  /** Reads the file, which works only while the archive is open. */
  read(): AsyncIterable<Buffer>;
}

export type ArchiveFiles = ReadonlyMap<string, ArchiveFile>;

const entriesMax = 100_000;
const nameCharsMax = 1024;
const chunkBytes = 1024 * 1024;

/** Creates a file without a name, so that it disappears however this process ends. */
export async function scratchFile(): Promise<FileHandle> {
  // `/tmp` is often in memory.
  const folder = !process.env['TMPDIR'] && existsSync('/var/tmp') ? '/var/tmp' : tmpdir();
  const path = join(folder, `tscluster-${randomUUID()}`);
  const file = await open(path, 'wx+', 0o600).catch((error: unknown) => {
    throw invalid(`${fileError(path, error).message}: set TMPDIR to a folder with room for the image`);
  });
  await rm(path);
  return file;
}

/**
 * Opens an archive as an uncompressed file that can be read twice. The caller closes the file.
 * Errors: `invalid`.
 */
export async function openArchive(source: string | AsyncIterable<Uint8Array>): Promise<FileHandle> {
  const file = await (typeof source === 'string' ? openPath(source) : spooled(source));
  if ((await compressionAt(file, 0)) !== 'gzip') return file;
  try {
    return await pipeline(bytesOf(file), createGunzip({ chunkSize: chunkBytes }), spooled);
  } catch (error) {
    throw codeOf(error).startsWith('Z_') ? refused(`gzip: ${messageOf(error)}`) : error;
  } finally {
    await file.close();
  }
}

async function openPath(path: string): Promise<FileHandle> {
  try {
    const file = await open(path);
    return (await file.stat()).isFile() ? file : await spooled(file.createReadStream());
  } catch (error) {
    throw codeOf(error) === '' ? error : fileError(path, error);
  }
}

async function spooled(chunks: AsyncIterable<Uint8Array>): Promise<FileHandle> {
  const file = await scratchFile();
  try {
    for await (const chunk of chunks) await file.appendFile(chunk);
    return file;
  } catch (error) {
    await file.close();
    throw codeOf(error) === 'ENOSPC'
      ? invalid('no room for a copy of the archive: set TMPDIR to a larger disk')
      : error;
  }
}

/**
 * Lists the files of an archive by path. A link stands for its target, if that is a file of the
 * archive. Errors: `invalid`.
 */
export async function listFiles(archive: FileHandle): Promise<ArchiveFiles> {
  const files = new Map<string, ArchiveFile>();
  const links = new Map<string, string>();
  let end = 0;
  for await (const { entry, content, offset } of readTar(bytesOf(archive))) {
    const { type, size, target } = entry;
    const name = posix.normalize(entry.name);
    end = offset + size + padding(size).length;
    if (files.size + links.size >= entriesMax) throw refused(`it has more than ${entriesMax} files`);
    if (name.length + target.length > nameCharsMax) continue;
    if (type === 'hardLink') links.set(name, posix.normalize(target));
    if (type === 'link') links.set(name, target.startsWith('/') ? target : posix.join(name, '..', target));
    if (type !== 'file') continue;
    const hash = createHash('sha256');
    for await (const part of content) hash.update(part);
    const [digest, compression] = [`sha256:${hash.digest('hex')}`, await compressionAt(archive, offset)];
    files.set(name, { digest, size, compression, read: () => bytesOf(archive, offset, offset + size) });
  }
  if (end === 0) throw refused('it is empty');
  if ((await archive.stat()).size < end + blockBytes) throw refused('its end is missing; save or copy it again');
  for (const [name, target] of links) {
    const file = files.get(target);
    if (file !== undefined) files.set(name, file);
  }
  return files;
}

export function refused(why: string): Error {
  return invalid(`cannot read the archive: ${why}`);
}

async function compressionAt(file: FileHandle, position: number): Promise<ArchiveFile['compression']> {
  const start = (await file.read(Buffer.alloc(4), 0, 4, position)).buffer.toString('hex');
  if (start.startsWith('1f8b08')) return 'gzip';
  return start === '28b52ffd' ? 'zstd' : undefined;
}

async function* bytesOf(file: FileHandle, start = 0, end = Number.POSITIVE_INFINITY): AsyncGenerator<Buffer> {
  for (let at = start; at < end;) {
    const length = Math.min(chunkBytes, end - at);
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, at);
    if (bytesRead === 0) return;
    at += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}
