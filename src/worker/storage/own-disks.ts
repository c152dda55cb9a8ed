/**
 * A user may mount a disk at a volume's folder. All copies of that volume then lie on its disk,
 * beside `_data`: they need its room, and a rename cannot leave it.
 */
import { realpath } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { isVolumeName } from '../../model/values/volume-options.ts';
import { isMissing } from '../system/files.ts';
import { mountTable } from './mount-table.ts';

/** The names of the volumes that have a disk of their own. */
export async function namesOnOwnDisks(directory: string): Promise<readonly string[]> {
  // The mount table has real paths, and the data directory may be a symlink.
  const real = await realpath(directory).catch((error: unknown) => {
    if (!isMissing(error)) throw error;
  });
  const names = (await mountTable()).flatMap(({ path }) => (dirname(path) === real ? basename(path) : []));
  return [...new Set(names)].filter(isVolumeName);
}

/** The volume's folder if that is a disk of its own, and otherwise `directory`. */
export async function diskOf(directory: string, name: string): Promise<string> {
  return (await namesOnOwnDisks(directory)).includes(name) ? join(directory, name) : directory;
}
