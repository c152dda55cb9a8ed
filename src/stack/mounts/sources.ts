/** The paths that a stack binds, each with all its mounts. Pure. */
import { createHash } from 'node:crypto';
import { isAbsolute, posix, relative, resolve, sep } from 'node:path';
import { toFolderWords } from '../../model/volumes/folder-names.ts';
import { findBoundDevice } from '../convert-mount.ts';
import type { ServiceEntry, VolumeUse } from '../file/document.ts';
import type { Origin } from '../file/parse.ts';
import type { LoadedStack } from '../file/read.ts';
import { dnsName } from '../names.ts';

export interface SourceUse {
  /** The key of the service, and its name in the cluster. */
  readonly key: string;
  readonly service: string;
  readonly entry: ServiceEntry;
  readonly use: VolumeUse;
  readonly origin: Origin;
  /** The paths of the service's `env_file`. */
  readonly envFiles: readonly string[];
}

export interface MountSource {
  /** Absolute, on this machine. */
  readonly path: string;
  /** The path from the folder of the stack file, which is the same in every checkout. */
  readonly relative: string;
  /** At least one mount writes the path as a relative path. */
  readonly isRelative: boolean;
  /** Every mount writes the path as one below `~`. */
  readonly isBelowHome: boolean;
  /** The name of the volume or the secret that the path may become. */
  readonly name: string;
  /** Another name that 0.9.0 gave to the volume of a path below `~`, if `x-mount` asked for one. */
  readonly formerName?: string;
  /**
   * The mounts of the path. Messages are about the first, which is a writable mount if there is
   * any.
   */
  readonly uses: readonly [SourceUse, ...SourceUse[]];
}

/** A path of the nodes, with its mounts. */
export type BoundPath = Pick<MountSource, 'path' | 'uses'>;

/** Groups the mounts by the absolute path that `findPath` gives them, and drops the others. */
function groupByPath(
  stack: string,
  loaded: LoadedStack,
  findPath: (use: VolumeUse) => string | undefined,
): BoundPath[] {
  const byPath = new Map<string, [SourceUse, ...SourceUse[]]>();
  for (const [key, entry] of Object.entries(loaded.file.services)) {
    for (const use of entry.volumes ?? []) {
      const path = findPath(use) ?? '';
      const origin = loaded.origins.get(use);
      // Only a node can expand a template.
      if (origin === undefined || !isAbsolute(path) || /\{\{|\0/.test(path)) continue;
      const one = { key, service: dnsName(stack, key), entry, use, origin, envFiles: loaded.envFiles.get(key) ?? [] };
      const others = byPath.get(resolve(path));
      if (others === undefined) byPath.set(resolve(path), [one]);
      else others.push(one);
    }
  }
  return [...byPath].map(([path, uses]) => ({ path, uses }));
}

/**
 * Lists the absolute paths behind `driver_opts`. Unlike the sources of binds, they never change
 * their kind.
 */
export function listBoundDevices(stack: string, loaded: LoadedStack): readonly BoundPath[] {
  return groupByPath(stack, loaded, ({ type, source = '' }) =>
    type === 'volume' ? findBoundDevice(loaded.file.volumes[source] ?? {}) : undefined,
  );
}

export function sourcesOf(stack: string, loaded: LoadedStack): readonly MountSource[] {
  const { directory } = loaded;
  const binds = groupByPath(stack, loaded, ({ type, source }) => (type === 'bind' ? source : undefined));
  return binds.map(({ path, uses }) => {
    const isRelative = uses.some(({ origin }) => !isAbsolute(origin.source) && !/^~(\/|$)/.test(origin.source));
    const inner = relative(directory, path).split(sep).join('/') || '.';
    const written = posix.normalize(uses[0].origin.source);
    const name = nameOf(stack, isRelative || contains(directory, path) ? inner : written);
    const isBelowHome = uses.every(
      ({ origin }) => /^~\/./.test(posix.normalize(origin.source)) && origin.source.startsWith('~/'),
    );
    // Colleagues keep the project in different places, so only the path as written is the same.
    const isUploaded = uses.some(({ use }) => use['x-mount'] === 'files');
    const ofHome = isBelowHome && !isUploaded ? nameOf(stack, written.replace(/\/$/, '')) : name;
    const names = ofHome === name ? { name } : { name: ofHome, formerName: name };
    const first = uses.find(({ use }) => use.read_only !== true) ?? uses[0];
    return {
      path,
      relative: inner,
      isRelative,
      isBelowHome,
      ...names,
      uses: [first, ...uses.filter((one) => one !== first)],
    };
  });
}

/** Lets a path keep the volume that it has under its former name. */
export function keepFormerName(source: MountSource, volumes: ReadonlySet<string>): MountSource {
  const { name, formerName = name } = source;
  return volumes.has(formerName) && !volumes.has(name) ? { ...source, name: formerName } : source;
}

/**
 * Derives the name of a path's volume or secret, such as `blog.data.3a6eb079`. Unlike every
 * `STACK_KEY`, the name has no underscore. Data is found by this name, so the rule must never
 * change.
 */
function nameOf(stack: string, path: string): string {
  const hash = createHash('sha256').update(`${stack}\0${path}`).digest('hex').slice(0, 8);
  return `${toFolderWords(stack)}.${toFolderWords(path)}.${hash}`;
}

/** Whether `path` is inside `folder`, or is that folder itself. */
export function contains(folder: string, path: string): boolean {
  const inner = relative(folder, path);
  return inner.split(sep)[0] !== '..' && !isAbsolute(inner);
}

export function isWritten({ uses }: MountSource): boolean {
  return uses.some(({ use }) => use.read_only !== true);
}
