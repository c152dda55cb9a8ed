import { appendFile, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { makeFolder } from '../../lib/atomic-file.ts';
import { messageOf } from '../../lib/errors.ts';
import type { SegmentFiles } from '../../manager/events/segments.ts';
import { readOrUndefined } from '../../worker/system/files.ts';

/** Gives access to the event log's files in `directory`, which only root may read. */
export function eventFiles(directory: string): SegmentFiles {
  const pathOf = (name: number) => join(directory, `${name}.jsonl`);
  return {
    async list() {
      await makeFolder(directory, 0o700);
      const names = (await readdir(directory))
        .flatMap((file) => /^([1-9]\d*)\.jsonl$/.exec(file)?.[1] ?? [])
        .map(Number);
      return Promise.all(names.map(async (name) => ({ name, sizeBytes: (await stat(pathOf(name))).size })));
    },
    read: async (name) => (await readOrUndefined(pathOf(name))) ?? '',
    append: (name, bytes) =>
      appendFile(pathOf(name), bytes, { mode: 0o600 }).catch((cause: unknown) =>
        Promise.reject(new Error(`${messageOf(cause)}: check the disk of ${pathOf(name)}`, { cause })),
      ),
    remove: (name) => rm(pathOf(name), { force: true }),
  };
}
