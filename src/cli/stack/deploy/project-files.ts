/** Looks at the files that a project mounts, and packs those that are uploaded. */

import { constants, createReadStream, existsSync, realpathSync } from 'node:fs';
import { access, lstat, opendir, readlink, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { invalid } from '../../../lib/errors.ts';
import type { TarEntry } from '../../../lib/tar.ts';
import { blockBytes, padding, tarHeader, toByteString } from '../../../lib/tar.ts';
import { codeOf } from '../../../lib/user-file.ts';
import { packedBytesMax, packedRoot } from '../../../model/services/packed-files.ts';
import { placeholders } from '../../../model/volumes/bind.ts';
import type { LoadedStack } from '../../../stack/index.ts';
import type { LeftBehind } from '../../../stack/mounts/advice.ts';
import type { Content } from '../../../stack/mounts/choose.ts';
import { contains } from '../../../stack/mounts/sources.ts';
import { refusals } from '../../../stack/refusals.ts';
import { isWindowsScript } from '../../../stack/windows-scripts.ts';
import type { World } from '../../context.ts';
import { checkoutOf, gitFiles } from '../build/git.ts';

/** The most entries that an upload can have, since each entry takes a block of the archive. */
const entriesMax = packedBytesMax / blockBytes;

interface Packed extends LeftBehind {
  readonly archive: Buffer;
  /**
   * The paths in the archive that other users cannot read. The path of the whole upload is empty.
   */
  readonly unreadable: readonly string[];
  /** The paths of the scripts in the archive whose `#!` line ends with a carriage return. */
  readonly windowsScripts: readonly string[];
}

export class ProjectFiles {
  /** The checkout that holds the stack file, or else its folder. */
  readonly root: string;
  readonly #env: World['env'];
  readonly #secrets: readonly string[];

  constructor({ directory, file }: LoadedStack, env: World['env']) {
    const checkout = checkoutOf(directory);
    // People keep their settings in a checkout of the whole home folder, which is no project.
    this.root = checkout === undefined || checkout === env['HOME'] ? directory : checkout;
    this.#env = env;
    this.#secrets = Object.values(file.secrets).flatMap((one) => one.file ?? []);
  }

  /** Classifies what is at `path`. Errors: `invalid` for a link out of the project. */
  async contentOf(path: string): Promise<Content> {
    const isThere = await lstat(path).catch((error: unknown) => {
      if (codeOf(error) !== 'ENOENT') throw error;
    });
    if (isThere === undefined) return 'missing';
    const real = await realpath(path);
    if (contains(this.root, path) && !contains(await realpath(this.root), real)) throw invalid(refusals.linkOut(real));
    const stats = await stat(real);
    if (!stats.isDirectory()) return stats.isFile() && (await isText(real)) ? 'text' : 'other file';
    // A database that ran on this machine has closed its folder to the user.
    if (await access(real, constants.R_OK | constants.X_OK).catch(() => true)) return 'folder';
    if (await isEmpty(real)) return 'empty folder';
    return (await this.#isTracked(real)) ? 'tracked' : 'folder';
  }

  /**
   * Packs the file or folder at `path`, leaving out the paths in `without`, which are volumes. The
   * same files give the same archive on every machine: it has no times and no owners. Links stay
   * links.
   * Errors: `invalid` once the archive is too large.
   */
  async pack(path: string, without: readonly string[]): Promise<Packed> {
    const [top, root] = [await realpath(path), await realpath(this.root)];
    const omitted = new Set([...this.#secrets, ...without].filter(existsSync).map((one) => realpathSync(one)));
    const parts: Buffer[] = [];
    const linksOut: string[] = [];
    const ignored: string[] = [];
    const unreadable: string[] = [];
    const windowsScripts: string[] = [];
    let size = 0;
    const add = async (file: string, name: string): Promise<void> => {
      const entry = await entryOf(file, name);
      if (entry === undefined) return;
      const header = tarHeader(entry);
      size += header.length + entry.size + padding(entry.size).length;
      if (size > packedBytesMax) throw tooLarge();
      parts.push(header);
      if (!isOpenToOthers(entry)) unreadable.push(relative(top, file));
      if (entry.type === 'file') {
        const bytes = await readWhole(file, entry.size);
        parts.push(bytes, padding(entry.size));
        if (isWindowsScript(bytes)) windowsScripts.push(relative(top, file));
      }
      if (entry.type === 'link' && !contains(root, resolve(dirname(file), await readlink(file))))
        linksOut.push(relative(top, file));
      if (entry.type !== 'folder') return;
      if ((file === top || existsSync(join(file, '.git'))) && (await this.#isTracked(file)))
        for (const one of await gitFiles(file, 'ignored', this.#env)) {
          if (!omitted.has(one) && !placeholders.includes(basename(one))) ignored.push(relative(top, one));
          omitted.add(one);
        }
      for (const inner of await namesIn(file, omitted)) await add(join(file, inner), `${name}/${inner}`);
    };
    await add(top, packedRoot);
    if (size === 0)
      throw invalid('is neither a file nor a folder, so it cannot be uploaded: mount a path of the nodes');
    return { archive: Buffer.concat(parts), ignored, linksOut, unreadable, windowsScripts };
  }

  /** Lists the submodules at or below `folder` that are not checked out. */
  async missingSubmodules(folder: string): Promise<readonly string[]> {
    const missing: string[] = [];
    for (const path of await gitFiles(folder, 'submodules', this.#env).catch(() => []))
      if (!existsSync(path) || (await isEmpty(path))) missing.push(relative(this.root, path));
    return missing;
  }

  async #isTracked(folder: string): Promise<boolean> {
    return (await gitFiles(folder, 'tracked', this.#env)).some((file) => !placeholders.includes(basename(file)));
  }
}

function isOpenToOthers({ type, mode }: TarEntry): boolean {
  const needed = type === 'folder' ? 0o005 : 0o004;
  return (mode & needed) === needed;
}

function tooLarge(): Error {
  return invalid(refusals.tooLarge());
}

/** Builds the tar entry of a file. Returns undefined for a socket, a pipe or a device. */
async function entryOf(file: string, name: string): Promise<TarEntry | undefined> {
  const stats = await lstat(file);
  const common = {
    name: toByteString(name),
    mode: stats.mode & 0o777,
    size: 0,
    target: '',
    uid: 0,
    gid: 0,
    modifiedAt: 0,
    major: 0,
    minor: 0,
  };
  if (stats.isSymbolicLink()) return { ...common, type: 'link', mode: 0o777, target: await readlink(file, 'latin1') };
  if (stats.isDirectory()) return { ...common, type: 'folder' };
  return stats.isFile() ? { ...common, type: 'file', size: stats.size } : undefined;
}

async function readWhole(file: string, size: number): Promise<Buffer> {
  const bytes = await buffer(createReadStream(file, { end: size }));
  if (bytes.length !== size) throw invalid(`changed while ${file} was read: try again`);
  return bytes;
}

async function namesIn(folder: string, omitted: ReadonlySet<string>): Promise<readonly string[]> {
  const names: string[] = [];
  for await (const { name } of await opendir(folder)) {
    if (name !== '.git' && !omitted.has(join(folder, name))) names.push(name);
    if (names.length > entriesMax) throw tooLarge();
  }
  return names.sort();
}

/**
 * Whether a file is text by git's test, which also passes old encodings. An empty file does not
 * count, because it is there to be written.
 */
async function isText(file: string): Promise<boolean> {
  const start = await buffer(createReadStream(file, { end: 7_999 }));
  return start.length > 0 && !start.includes(0);
}

/** Whether a folder holds nothing but placeholders and other such folders. */
async function isEmpty(top: string): Promise<boolean> {
  const folders = [top];
  for (const folder of folders) {
    const entries = await opendir(folder).catch(() => undefined);
    if (entries === undefined) return false;
    for await (const entry of entries) {
      if (entry.isDirectory() && folders.length < entriesMax) folders.push(join(folder, entry.name));
      else if (!placeholders.includes(entry.name)) return false;
    }
  }
  return true;
}
