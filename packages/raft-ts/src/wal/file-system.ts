/**
 * The file system for the log and the snapshot store. Each call says what is durable when it
 * resolves, so that the implementation in memory can lose exactly what a disk may lose.
 */
export interface FileHandle {
  size(): Promise<number>;
  /** Returns `length` bytes from `position`, or fewer at the end of the file. */
  read(position: number, length: number): Promise<Uint8Array>;
  /** Writes all of `bytes`. */
  write(position: number, bytes: Uint8Array): Promise<void>;
  /**
   * Makes the contents and the length of the file durable. Do not use the file after a rejection.
   */
  sync(): Promise<void>;
  truncate(length: number): Promise<void>;
  close(): Promise<void>;
}

/**
 * How a file is opened. `create` makes the file with mode 0600, and fails if it exists. With
 * `synced`, a write is durable when it resolves.
 */
export type OpenMode = 'read' | 'write' | 'create' | 'synced';

/**
 * The operations on files and directories. Paths are absolute or relative to the working directory.
 * No operation is repeated after an error.
 */
export interface FileSystem {
  /** Makes the directory (mode 0700) and its parents. */
  makeDirectory(path: string): Promise<void>;
  /** Lists the names in the directory, sorted. */
  list(path: string): Promise<readonly string[]>;
  open(path: string, mode: OpenMode): Promise<FileHandle>;
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  /** Makes creations, renames and removals in this directory durable. */
  syncDirectory(path: string): Promise<void>;
  /**
   * Locks the directory against other processes, and against a second use in this one, until the
   * returned function is called.
   */
  lock(path: string): Promise<() => Promise<void>>;
}

/** Another process uses the directory, or another part of this one. */
export class DirectoryLocked extends Error {
  override readonly name = 'DirectoryLocked';
}
