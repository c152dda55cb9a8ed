/**
 * The tar format. Writes GNU's headers, and reads those of ustar, GNU and pax. File names are
 * bytes, so they are kept as strings with one Latin-1 character for each byte.
 */
import { invalid } from './errors.ts';

export const blockBytes = 512;
/** The largest long name or extended header of one file. */
export const extensionBytesMax = 1024 * 1024;
export const shortNameChars = 100;

/** The types of entries in the order of their type flags, from `0`. */
export const entryTypes = ['file', 'hardLink', 'link', 'character', 'block', 'folder', 'pipe'] as const;

export interface TarEntry {
  readonly name: string;
  readonly type: (typeof entryTypes)[number];
  /** The permission bits. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  /** The bytes that follow the header. Only a file has any. */
  readonly size: number;
  /** Seconds since the epoch. */
  readonly modifiedAt: number;
  /** The target of a link or a hard link. */
  readonly target: string;
  /** The major number of a device. */
  readonly major: number;
  readonly minor: number;
}

/** Offset and length of each number in a header. */
const numbers = {
  mode: [100, 8],
  uid: [108, 8],
  gid: [116, 8],
  size: [124, 12],
  modifiedAt: [136, 12],
  checksum: [148, 8],
  major: [329, 8],
  minor: [337, 8],
} as const;
/** Offset and length of each text in a header. */
const texts = { name: [0, shortNameChars], target: [157, shortNameChars], prefix: [345, 155] } as const;
const flagAt = 156;
/** The flags of headers that describe the next entry: GNU's long name and target, and pax's. */
export const extensionFlags: readonly string[] = ['L', 'K', 'x'];
const entryNumbers = ['mode', 'uid', 'gid', 'size', 'modifiedAt', 'major', 'minor'] as const;

export function toByteString(text: string): string {
  return Buffer.from(text).toString('latin1');
}

export function toBytes(name: string): Buffer {
  return Buffer.from(name, 'latin1');
}

/** The zeros after content of this size. */
export function padding(size: number): Buffer {
  return Buffer.alloc((blockBytes - (size % blockBytes)) % blockBytes);
}

/** Builds all the bytes that come before the content of an entry. */
export function tarHeader(entry: TarEntry): Buffer {
  const long = (flag: string, text: string) => {
    if (text.length < shortNameChars) return [];
    const size = text.length + 1;
    return [
      headerBlock({ ...entry, name: '././@LongLink', target: '', size }, flag),
      toBytes(`${text}\0`),
      padding(size),
    ];
  };
  const own = headerBlock(entry, String(entryTypes.indexOf(entry.type)));
  return Buffer.concat([...long('K', entry.target), ...long('L', entry.name), own]);
}

export interface TarFile {
  readonly name: string;
  readonly size: number;
  readonly content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

/**
 * Yields a tar archive of the files. Equal files give equal bytes, and only root may read the
 * unpacked files.
 */
export async function* archiveOf(files: Iterable<TarFile>): AsyncGenerator<Uint8Array> {
  const plain = { type: 'file', mode: 0o600, uid: 0, gid: 0, modifiedAt: 0, target: '', major: 0, minor: 0 } as const;
  for (const { name, size, content } of files) {
    yield tarHeader({ ...plain, name, size });
    yield* content;
    yield padding(size);
  }
  yield Buffer.alloc(2 * blockBytes);
}

function headerBlock(entry: TarEntry, flag: string): Buffer {
  const block = Buffer.alloc(blockBytes);
  block.write(entry.name, 0, shortNameChars, 'latin1');
  block.write(flag, flagAt);
  block.write(entry.target, ...texts.target, 'latin1');
  block.write('ustar  ', 257);
  for (const field of entryNumbers) setNumber(block, field, entry[field]);
  setNumber(block, 'checksum', checksumOf(block));
  return block;
}

export function setNumber(block: Buffer, field: keyof typeof numbers, value: number): void {
  const [at, length] = numbers[field];
  const digits = value.toString(8).padStart(length - 1, '0');
  if (digits.length < length) return void block.write(digits, at);
  block.writeBigUInt64BE(BigInt(value), at + length - 8);
  block[at] = 0x80;
}

export function checksumOf(block: Buffer): number {
  // The checksum's own field counts as spaces.
  return block.reduce((sum, byte, at) => sum + (at >= 148 && at < 156 ? 32 : byte), 0);
}

/** Reads a header's type flag. Old archives have a zero byte for a file. */
export function readFlag(block: Buffer): string {
  return block[flagAt] === 0 ? '0' : block.toString('latin1', flagAt, flagAt + 1);
}

export function readText(block: Buffer, field: keyof typeof texts): string {
  const [at, length] = texts[field];
  return block.toString('latin1', at, at + length).replace(/\0.*$/s, '');
}

/**
 * Reads a number from a header. Returns undefined if the field is empty, damaged, negative or too
 * large.
 */
export function numberOf(block: Buffer, field: keyof typeof numbers): number | undefined {
  const [at, length] = numbers[field];
  // Large numbers are binary.
  if (block[at] === 0x80) return wholeNumber(Number(`0x${block.toString('hex', at + 1, at + length)}`));
  const [, digits] = /^ *([0-7]+)[ \0]*$/.exec(block.toString('latin1', at, at + length)) ?? [];
  return digits === undefined ? undefined : Number.parseInt(digits, 8);
}

function wholeNumber(value: number): number | undefined {
  return Number.isSafeInteger(value) && value >= 0 ? value : undefined;
}

/**
 * Reads the keys and values of an extension: a long name (`L`), a long target (`K`) or pax records.
 * Returns undefined if the extension is damaged, or describes a sparse file that is not accepted.
 */
export function extensionRecords(
  flag: string,
  text: string,
  acceptsSparse = false,
): (readonly [string, string])[] | undefined {
  if (flag === 'L' || flag === 'K') return [[flag === 'L' ? 'path' : 'linkpath', text.replace(/\0.*$/s, '')]];
  const records: (readonly [string, string])[] = [];
  for (let at = 0; at < text.length;) {
    const length = Number(/^\d{1,7}(?= )/.exec(text.slice(at, at + 8))?.[0] ?? 0);
    const [, key = '', value = ''] = /^\d+ ([^=]+)=(.*)\n$/s.exec(text.slice(at, at + length)) ?? [];
    if (key === '' || at + length > text.length || (key.startsWith('GNU.sparse') && !acceptsSparse)) return undefined;
    records.push([key, value]);
    at += length;
  }
  return records;
}

const paxKeys = ['path', 'linkpath', 'size', 'uid', 'gid', 'mtime'];
const formatAdvice = 'send a tar archive, plain or compressed with gzip';
const sparseAdvice = 'make the archive without --sparse';

/**
 * Yields the entries of an archive. Content that the caller has not read is skipped. Errors:
 * `invalid`, also from the content. `offset` is where the content begins. `isBackup` accepts all
 * that a volume may have: any amount of extended attributes, and sparse files, which come as pax
 * stores them: a map, and the bytes between the holes. With `needsEnd`, an archive without its two
 * empty blocks is an error.
 */
export async function* readTar(
  archive: AsyncIterable<Uint8Array>,
  { isBackup = false, needsEnd = false } = {},
): AsyncGenerator<{ readonly entry: TarEntry; readonly content: AsyncIterable<Buffer>; readonly offset: number }> {
  const input = new Input(archive);
  const overrides = new Map<string, string>();
  while (overrides.size > 0 || (await input.hasMore())) {
    const block = await input.read(blockBytes);
    if (block.every((byte) => byte === 0)) break;
    if (numberOf(block, 'checksum') !== checksumOf(block)) throw damaged(`a header is damaged; ${formatAdvice}`);
    const flag = readFlag(block);
    if (extensionFlags.includes(flag) || flag === 'g') {
      const size = numberOf(block, 'size') ?? Number.POSITIVE_INFINITY;
      for await (const text of readExtension(input, size, isBackup && flag === 'x')) {
        const records = extensionRecords(flag, text, isBackup);
        if (records === undefined) throw damaged(`an extended header is not understood; ${sparseAdvice}`);
        // Docker ignores global records, too. `git archive` writes one.
        for (const [key, value] of flag === 'g' ? [] : records)
          if (paxKeys.includes(key) && value !== '') overrides.set(key, value);
      }
      continue;
    }
    const entry = entryOf(block, flag, overrides);
    overrides.clear();
    const end = input.position + entry.size;
    yield { entry, content: input.until(end), offset: input.position };
    for await (const _ of input.until(end + padding(entry.size).length));
  }
  const restAt = input.position;
  while (await input.hasMore()) await input.read(input.buffered);
  if (needsEnd && input.position - restAt < blockBytes) throw damaged('it is cut off before its end');
}

/**
 * Yields the text of an extended header. With `canSplit`, a header that is too large for one text
 * comes record by record: Linux limits an attribute to 64 kB, but a file may have thousands.
 */
async function* readExtension(input: Input, size: number, canSplit: boolean): AsyncGenerator<string> {
  const end = input.position + size;
  const readText = async (count: number) => (await input.read(count)).toString('latin1');
  while (end - input.position > extensionBytesMax) {
    // A record begins with its length.
    const head = canSplit ? await readText(8) : '';
    const length = Number.parseInt(head, 10);
    if (!(length >= head.length && length <= extensionBytesMax))
      throw damaged(`an extended header has more than ${extensionBytesMax} bytes`);
    yield head + (await readText(length - head.length));
  }
  yield await readText(end - input.position);
  await input.read(padding(size).length);
}

function entryOf(block: Buffer, flag: string, overrides: ReadonlyMap<string, string>): TarEntry {
  // GNU has times where ustar has the first part of the name.
  const prefix = block.toString('latin1', 257, 263) === 'ustar\0' ? readText(block, 'prefix') : '';
  const name = overrides.get('path') ?? `${prefix && `${prefix}/`}${readText(block, 'name')}`;
  const target = overrides.get('linkpath') ?? readText(block, 'target');
  if (`${name}${target}`.includes('\0')) throw damaged('a name has a null byte');
  // Old archives mark a folder by its name only. `7` is a file as well.
  const type = /[07]/.test(flag) ? (name.endsWith('/') ? 'folder' : 'file') : entryTypes[flag.charCodeAt(0) - 48];
  if (type === undefined)
    throw damaged(flag === 'S' ? `it has a sparse file; ${sparseAdvice}` : `it has an entry of an unknown type`);
  const number = (field: (typeof entryNumbers)[number], key: string = field) => {
    const text = overrides.get(key);
    const value = text === undefined ? numberOf(block, field) : wholeNumber(Math.floor(Number(text)));
    if (value === undefined && field === 'size') throw damaged('a size is wrong');
    return value ?? 0;
  };
  return {
    name,
    type,
    target,
    mode: number('mode') % 0o10000,
    uid: number('uid'),
    gid: number('gid'),
    size: type === 'file' ? number('size') : 0,
    modifiedAt: number('modifiedAt', 'mtime'),
    major: number('major'),
    minor: number('minor'),
  };
}

function damaged(why: string): Error {
  return invalid(`cannot read the archive: ${why}`);
}

/** Cuts the chunks of a stream at any position. */
class Input {
  position = 0;
  readonly #chunks: AsyncIterator<Uint8Array>;
  #rest: Buffer = Buffer.alloc(0);

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#chunks = source[Symbol.asyncIterator]();
  }

  get buffered(): number {
    return this.#rest.length;
  }

  async hasMore(): Promise<boolean> {
    while (this.#rest.length === 0) {
      const next = await this.#chunks.next();
      if (next.done === true) return false;
      this.#rest = Buffer.from(next.value.buffer, next.value.byteOffset, next.value.length);
    }
    return true;
  }

  async *until(end: number): AsyncGenerator<Buffer> {
    while (this.position < end) {
      if (!(await this.hasMore()))
        throw damaged(`it ends in the middle of an entry${this.position < blockBytes ? `; ${formatAdvice}` : ''}`);
      const part = this.#rest.subarray(0, end - this.position);
      this.#rest = this.#rest.subarray(part.length);
      this.position += part.length;
      yield part;
    }
  }

  async read(count: number): Promise<Buffer> {
    const parts: Buffer[] = [];
    for await (const part of this.until(this.position + count)) parts.push(part);
    return Buffer.concat(parts);
  }
}
