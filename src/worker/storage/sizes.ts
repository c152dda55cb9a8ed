/** The sizes of local volumes. `du` reads their files, so no thread of the daemon does. */
import { stat, statfs } from 'node:fs/promises';
import { largestVolumesMax, type VolumeSize } from '../../model/node.ts';
import type { FilePrograms } from './file-programs.ts';

export interface Measured {
  /** The folder of all volumes. */
  readonly directory: string;
  readonly names: readonly string[];
  readonly programs: FilePrograms;
}

interface Sizes {
  /** In bytes, by name. */
  readonly sizes: ReadonlyMap<string, number>;
  /** The volume that `du` was reading when its time ended. */
  readonly unfinished: string | undefined;
}

/** The time for the volumes of a full disk. Nobody waits for those sizes. */
const largestLimitS = 60;
/** A volume with a smaller share of its disk is not named, since it would free little. */
const shareMin = 0.01;

/** Runs one `du` with a time limit, and keeps the sizes that it has printed until then. */
export async function measureVolumes({ directory, names, programs }: Measured, limitS: number): Promise<Sizes> {
  const sizes = new Map<string, number>();
  if (names.length === 0) return { sizes, unfinished: undefined };
  const script = `cd "$1" && shift && { timeout ${limitS} du -skx -- "$@"; echo $?; }`;
  const folders = names.map((name) => `./${name}/_data`);
  const output = await programs.run('sh', ['-c', script, 'sh', directory, ...folders], (limitS + 20) * 1000);
  for (const [, kibibytes, name = ''] of output.matchAll(/^(\d+)\t\.\/([^/]+)\/_data$/gm))
    sizes.set(name, Number(kibibytes) * 1024);
  const isCut = /^124$/m.test(output);
  return { sizes, unfinished: isCut ? names[names.findLastIndex((name) => sizes.has(name)) + 1] : undefined };
}

/** Lists the largest of the volumes that lie on the disk of `path`. */
export async function findLargestVolumes(measured: Measured, path: string): Promise<readonly VolumeSize[]> {
  const { directory, names, programs } = measured;
  if (names.length === 0) return [];
  const [{ dev }, { blocks, bsize }] = await Promise.all([stat(path), statfs(path)]);
  // A volume may have a disk of its own, which may be a file server that hangs.
  const script = `cd "$1" && shift && { stat -L -c '%d %n' -- "$@" 2>/dev/null; true; }`;
  const folders = names.map((name) => `${name}/_data`);
  const devices = new Set((await programs.run('sh', ['-c', script, 'sh', directory, ...folders])).split('\n'));
  const here = names.filter((name) => devices.has(`${dev} ${name}/_data`));
  const { sizes, unfinished } = await measureVolumes({ ...measured, names: here }, largestLimitS);
  const large = [...sizes]
    .filter(([, bytes]) => bytes >= shareMin * blocks * bsize)
    .sort(([, one], [, other]) => other - one)
    .map(([name, bytes]) => ({ name, bytes }));
  if (unfinished === undefined) return large.slice(0, largestVolumesMax);
  return [...large.slice(0, largestVolumesMax - 1), { name: unfinished }];
}
