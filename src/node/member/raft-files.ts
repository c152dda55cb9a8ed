/** The files of a manager's log and snapshots, on a disk that may fill. */
import { type FileHandle, type FileSystem, nodeFileSystem } from 'raft-ts/wal';
import type { WithSpareRoom } from '../../worker/system/full-disk.ts';

/**
 * Returns the real file system, with writes that may use the spare room. A failed write would stop
 * the daemon, and with it every command that could free the disk. Each write has its position, so
 * it can be repeated.
 */
export function createRaftFiles(withSpareRoom: WithSpareRoom): FileSystem {
  const wrap = (file: FileHandle): FileHandle => ({
    size: () => file.size(),
    read: (position, length) => file.read(position, length),
    write: (position, bytes) => withSpareRoom(() => file.write(position, bytes)),
    sync: () => file.sync(),
    truncate: (length) => file.truncate(length),
    close: () => file.close(),
  });
  return {
    ...nodeFileSystem,
    async open(path, mode) {
      const open = (): Promise<FileHandle> => nodeFileSystem.open(path, mode);
      // The log prepares its next segment long before it needs one, and that would take all room.
      return path.endsWith('.wal.tmp') ? open() : wrap(await withSpareRoom(open));
    },
  };
}
