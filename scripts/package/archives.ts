/**
 * Writes tar and ar in memory. The system's programs differ in their flags, and its disk would add
 * owners, attributes and its own idea of which names are equal.
 */
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { blockBytes, padding, type TarEntry, tarHeader, toByteString } from '../../src/lib/tar.ts';
import { type Files, modeOf } from './tree.ts';

export interface TarOptions {
  /** The time of every entry, in seconds since the epoch. */
  readonly epochS: number;
  /** Compresses quickly instead of well. */
  readonly fast?: boolean;
  /** The target of each symbolic link. */
  readonly links?: Readonly<Record<string, string>>;
}

/** The same files with `folder/` before each name. */
export function below(folder: string, files: Files): Files {
  return Object.fromEntries(Object.entries(files).map(([name, data]) => [`${folder}/${name}`, data]));
}

/** Root owns all entries, and each folder comes before its content. */
export function tarGz(files: Files, { epochS, fast = false, links = {} }: TarOptions): Promise<Buffer> {
  const common = { uid: 0, gid: 0, modifiedAt: epochS, size: 0, target: '', major: 0, minor: 0 };
  const header = (name: string, own: Pick<TarEntry, 'type' | 'mode'> & Partial<TarEntry>) =>
    tarHeader({ ...common, ...own, name: toByteString(name) });
  const folders = new Set(Object.keys({ ...files, ...links }).flatMap(foldersOf));
  const parts = [
    ...[...folders].sort().map((name) => header(name, { type: 'folder', mode: 0o755 })),
    ...Object.keys(files)
      .sort()
      .flatMap((name) => {
        const data = Buffer.from(files[name] ?? '');
        return [header(name, { type: 'file', mode: modeOf(data), size: data.length }), data, padding(data.length)];
      }),
    ...Object.entries(links).map(([name, target]) => header(name, { type: 'link', mode: 0o777, target })),
    Buffer.alloc(2 * blockBytes),
  ];
  return promisify(gzip)(Buffer.concat(parts), { level: fast ? 1 : 6, chunkSize: 2 ** 20 });
}

function foldersOf(path: string): readonly string[] {
  return path.includes('/') ? [`${dirname(path)}/`, ...foldersOf(dirname(path))] : [];
}

/** The common format of `ar`, as deb(5) demands it. The members keep their order. */
export function ar(members: Readonly<Record<string, Buffer>>, epochS: number): Buffer {
  const parts = Object.entries(members).flatMap(([name, data]) => {
    const field = (value: string | number, width: number) => String(value).padEnd(width);
    const owner = `${field(0, 6)}${field(0, 6)}`;
    const header = `${field(name, 16)}${field(epochS, 12)}${owner}${field(100644, 8)}${field(data.length, 10)}\`\n`;
    return [Buffer.from(header), data, Buffer.alloc(data.length % 2, '\n')];
  });
  return Buffer.concat([Buffer.from('!<arch>\n'), ...parts]);
}
