/**
 * Validates the entry names of an archive from a node, or from a container's untrusted `tar`.
 * Clients unpack it, so every name must be at or below the requested path. Extractors interpret
 * unusual headers differently, so only headers that `tar -c` writes are accepted.
 */
import { invalid } from '../../lib/errors.ts';
import {
  blockBytes,
  checksumOf,
  entryTypes,
  extensionBytesMax,
  extensionFlags,
  extensionRecords,
  numberOf,
  readFlag,
  readText,
  shortNameChars,
  type TarEntry,
  toByteString,
} from '../../lib/tar.ts';

const nameCharsMax = 4096;
/** Bounds the total length of remembered link names, since an archive may be endless. */
const linkCharsMax = 64 * 1024 * 1024;

/**
 * Checks the archive of the path `base` while passing it on. As in Docker, names may begin with a
 * slash only in the archive of `/`. Throws `invalid` before yielding unsafe bytes.
 */
export async function* checkedArchive(archive: AsyncIterable<Buffer>, base: string): AsyncGenerator<Buffer> {
  const check = new ArchiveCheck(base);
  for await (const bytes of archive) {
    check.read(bytes);
    yield bytes;
  }
}

class ArchiveCheck {
  readonly #base: readonly string[];
  readonly #isRoot: boolean;
  readonly #links = new Set<string>();
  /**
   * The truncated names at which an extractor that knows no long names creates links. For other
   * extractors, the same names may be folders.
   */
  readonly #cutLinks = new Set<string>();
  #linkChars = 0;
  /** Remaining content bytes of the current entry. */
  #skipped = 0;
  /** The partial header or extended header read so far. */
  #parts: Buffer[] = [];
  #missing = blockBytes;
  #extension: { readonly type: string; readonly size: number } | undefined;
  /** Overrides from extended headers, for the next entry. */
  #names: string[] = [];
  #targets: string[] = [];
  #sizes: number[] = [];
  /** The types of those headers. */
  #extensionTypes: string[] = [];
  #hasEnded = false;

  constructor(base: string) {
    this.#base = partsOf(toByteString(base));
    this.#isRoot = base === '/';
  }

  read(bytes: Buffer): void {
    for (let at = 0; at < bytes.length;) {
      const count = Math.min(this.#skipped || this.#missing, bytes.length - at);
      if (this.#skipped > 0) {
        this.#skipped -= count;
      } else {
        this.#parts.push(bytes.subarray(at, at + count));
        this.#missing -= count;
        if (this.#missing === 0) this.#take();
      }
      at += count;
    }
  }

  #take(): void {
    const bytes = Buffer.concat(this.#parts);
    const extension = this.#extension;
    this.#parts = [];
    this.#missing = blockBytes;
    this.#extension = undefined;
    if (extension === undefined) this.#header(bytes);
    else this.#extend(extension.type, bytes.subarray(0, extension.size).toString('latin1'));
  }

  #header(block: Buffer): void {
    if (block.every((byte) => byte === 0)) {
      this.#hasEnded = true;
      return;
    }
    if (this.#hasEnded || !isSound(block)) throw broken('a header is damaged');
    const flag = readFlag(block);
    const size = numberOf(block, 'size');
    if (size === undefined) throw broken('a header is damaged');
    const padded = Math.ceil(size / blockBytes) * blockBytes;
    if (extensionFlags.includes(flag)) {
      if (size === 0 || size > extensionBytesMax) throw broken('a name is too long');
      // Extractors forget the first of two, and may then take the unchecked, truncated name.
      if (this.#extensionTypes.includes(flag)) throw broken('a file has two extended headers of one type');
      this.#extensionTypes.push(flag);
      this.#extension = { type: flag, size };
      this.#missing = padded;
      return;
    }
    const type = entryTypes.find((_, at) => flag === String(at));
    if (type === undefined) throw broken(`it has an entry of the unknown type ${JSON.stringify(flag)}`);
    if ((type !== 'file' && size > 0) || this.#sizes.some((other) => other !== size)) throw broken('a size is wrong');
    this.#entry(type, block);
    this.#skipped = padded;
    [this.#names, this.#targets, this.#sizes, this.#extensionTypes] = [[], [], [], []];
  }

  #entry(type: TarEntry['type'], block: Buffer): void {
    const prefix = readText(block, 'prefix');
    const short = `${prefix && `${prefix}/`}${readText(block, 'name')}`;
    // With a long name, the header contains a truncated copy for old extractors.
    const isCut = short.length >= shortNameChars - 1 && this.#names.some((name) => name.startsWith(short));
    const names = [...this.#names, ...(isCut ? [] : [short])];
    for (const name of names) {
      if (type !== 'folder' && name.endsWith('/')) throw broken('a file has the name of a folder');
      if (this.#links.has(this.#checked(name))) throw refused(name, 'was a link before');
    }
    if (meetsLink(partsOf(short).slice(0, isCut ? -1 : undefined), this.#cutLinks))
      throw refused(short, 'is behind a link');
    // A hard link may point to a symlink.
    if (type === 'hardLink') {
      const target = readText(block, 'target');
      const isTargetCut = target.length >= shortNameChars - 1 && this.#targets.some((name) => name.startsWith(target));
      for (const name of [...this.#targets, ...(isTargetCut ? [] : [target])]) this.#checked(name);
    }
    if (type !== 'hardLink' && type !== 'link') return;
    for (const name of isCut ? [...names, short] : names) {
      (names.includes(name) ? this.#links : this.#cutLinks).add(partsOf(name).join('/'));
      this.#linkChars += name.length;
    }
    if (this.#linkChars > linkCharsMax) throw broken('it has too many links');
  }

  #extend(type: string, text: string): void {
    const records = extensionRecords(type, text);
    if (records === undefined) throw broken('it has facts of a file that are not understood');
    for (const [key, value] of records) {
      // An empty name cancels the one before it, which again leaves the truncated one.
      if (value === '' && (key === 'path' || key === 'linkpath')) throw broken('a name is empty');
      if (key === 'path') this.#names.push(value);
      if (key === 'linkpath') this.#targets.push(value);
      if (key === 'size') this.#sizes.push(Number(value));
    }
  }

  /** Validates a name and returns it normalised. */
  #checked(name: string): string {
    const parts = partsOf(name);
    const isBelow = this.#base.every((part, at) => parts[at] === part);
    const isAbsolute = name.startsWith('/') && !this.#isRoot;
    if (isAbsolute || parts.includes('..') || name.includes('\0') || name.length > nameCharsMax || !isBelow)
      throw refused(name, `is not in ${JSON.stringify(this.#base.join('/') || '.')}`);
    if (meetsLink(parts.slice(0, -1), this.#links)) throw refused(name, 'is behind a link');
    return parts.join('/');
  }
}

function meetsLink(parts: readonly string[], links: ReadonlySet<string>): boolean {
  let path = '';
  // The archive of `.` or `/` may begin with a link in place of its own folder.
  if (links.has(path)) return true;
  for (const part of parts) {
    path += path === '' ? part : `/${part}`;
    if (links.has(path)) return true;
  }
  return false;
}

function partsOf(name: string): string[] {
  return name.split('/').filter((part) => part !== '' && part !== '.');
}

function isSound(block: Buffer): boolean {
  const format = block.toString('latin1', 257, 263);
  const isKnown = format === 'ustar\0' || (format === 'ustar ' && block[345] === 0);
  return (
    isKnown && numberOf(block, 'checksum') === checksumOf(block) && block.subarray(500).every((byte) => byte === 0)
  );
}

function refused(name: string, why: string): Error {
  const text = JSON.stringify(Buffer.from(name.slice(0, 200), 'latin1').toString());
  return broken(`${text} ${why}`);
}

function broken(why: string): Error {
  return invalid(`the archive of the container is refused: ${why}`);
}
