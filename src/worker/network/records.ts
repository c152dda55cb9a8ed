/**
 * What the driver keeps on disk. A folder for each task is written before the kernel is touched, so
 * that everything can be found that a killed daemon left. The managers' last state gives containers
 * the same networks when the host restarts without managers.
 */

import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { makeFolder, makeFolderDurably, writeAtomically } from '../../lib/atomic-file.ts';
import type { Cancel, Clock } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { refuseNewer } from '../../lib/newer-file.ts';
import {
  emptyNetworkState,
  type NetworkRecord,
  type NetworkState,
  type PeerRecord,
  type SelfRecord,
  type ServiceRecord,
  type TaskRecord,
} from '../../model/networks/network.ts';
import type { Reader } from '../../model/values/parse.ts';
import { readOrUndefined, removeTree, writeSmallFile } from '../system/files.ts';
import type { SandboxRecord } from './parts.ts';
import { readSandbox, recordReaders } from './readers.ts';
import type { TaskFileTexts } from './task-files.ts';

/** A task in the host's network has files, and nothing in the kernel. */
export type StoredSandbox = SandboxRecord | HostSandbox;

export interface HostSandbox {
  readonly taskId: string;
  readonly mode: 'host';
}

export interface TaskFilePaths {
  readonly hostsPath: string;
  readonly resolvConfPath: string;
  readonly hostnamePath: string;
}

export class SandboxRecords {
  readonly #directory: string;
  readonly #lastPath: string;

  constructor(stateDir: string) {
    this.#directory = join(stateDir, 'sandboxes');
    this.#lastPath = join(stateDir, 'last-gateway');
  }

  async load(): Promise<readonly StoredSandbox[]> {
    // This also makes the folder of the tunnel's key and of the last state.
    await makeFolderDurably(this.#directory, 0o700);
    const found: StoredSandbox[] = [];
    for (const taskId of (await readdir(this.#directory)).toSorted()) {
      const record = parse(await readOrUndefined(join(this.#directory, taskId, 'sandbox.json')));
      // Without a complete record, the daemon was killed while writing it. A sync removes what the
      // task has in the kernel as garbage.
      if (record?.taskId === taskId) found.push(record);
      else await removeTree(join(this.#directory, taskId));
    }
    return found;
  }

  async save(record: StoredSandbox): Promise<void> {
    const directory = join(this.#directory, record.taskId);
    await makeFolder(directory, 0o755);
    // No atomic rename: it costs more, and `load` discards a partial record.
    await writeSmallFile(join(directory, 'sandbox.json'), JSON.stringify(record), { mode: 0o600 });
  }

  remove(taskId: string): Promise<void> {
    return removeTree(join(this.#directory, taskId));
  }

  async writeFiles(taskId: string, texts: TaskFileTexts): Promise<TaskFilePaths> {
    const path = (name: string) => join(this.#directory, taskId, name);
    const paths = { hostsPath: path('hosts'), resolvConfPath: path('resolv.conf'), hostnamePath: path('hostname') };
    // The files are written in place. They are mounted into the container, which would keep seeing
    // the old file after a rename.
    await Promise.all([
      writeSmallFile(paths.hostsPath, texts.hosts, { mode: 0o644 }),
      writeSmallFile(paths.resolvConfPath, texts.resolvConf, { mode: 0o644 }),
      writeSmallFile(paths.hostnamePath, texts.hostname, { mode: 0o644 }),
    ]);
    return paths;
  }

  /** Reads the gateway address that was given out last. */
  async lastGateway(): Promise<string | undefined> {
    return (await readOrUndefined(this.#lastPath))?.trim() || undefined;
  }

  /**
   * Saves the gateway address that was given out last. The write is not atomic: if the file is
   * lost, allocation merely restarts at the first address.
   */
  async saveLastGateway(address: string): Promise<void> {
    await writeSmallFile(this.#lastPath, `${address}\n`, { mode: 0o600 });
  }

  async clear(): Promise<void> {
    await Promise.all([removeTree(this.#directory), rm(this.#lastPath, { force: true })]);
    await makeFolder(this.#directory, 0o700);
  }
}

function parse(text: string | undefined): StoredSandbox | undefined {
  try {
    const record = text === undefined ? undefined : (JSON.parse(text) as StoredSandbox);
    if (record === undefined || record.mode === 'host') return record;
    return readSandbox(record);
  } catch {
    return undefined;
  }
}

/**
 * Returns the pause after writing a state of this size. A daemon that was killed applies the state
 * on disk until it has a manager again, and the older that state is, the likelier it cuts off a new
 * task. So only large states wait long between writes.
 */
const writePauseMs = (bytes: number) => Math.min(1_000, Math.max(20, bytes / 200));

/** The last state on disk, with mode 0600. A pause follows each write. */
export class StateFile {
  readonly #path: string;
  readonly #clock: Clock;
  readonly #log: Log;
  #next: NetworkState | undefined;
  #isDurable = false;
  #writing: Promise<void> | undefined;
  #cancelPause: Cancel | undefined;

  constructor(stateDir: string, clock: Clock, log: Log) {
    this.#path = join(stateDir, 'state.json');
    this.#clock = clock;
    this.#log = log;
  }

  async load(): Promise<NetworkState> {
    const text = await readOrUndefined(this.#path);
    if (text === undefined) return emptyNetworkState;
    try {
      return decodeState(text, (error) =>
        this.#log.warn('a record of the last state of the networks on disk is left out', { error: messageOf(error) }),
      );
    } catch (error) {
      this.#log.warn('the last state of the networks on disk is unreadable; the managers send it again', {
        path: this.#path,
        error: messageOf(error),
      });
      return emptyNetworkState;
    }
  }

  save(state: NetworkState, { durable = false } = {}): void {
    this.#isDurable ||= durable;
    this.#next = state;
    if (this.#writing === undefined && this.#cancelPause === undefined) this.#write();
  }

  /** Writes a pending state without waiting for the pause. */
  async flush(): Promise<void> {
    await this.#writing;
    this.#cancelPause?.();
    this.#cancelPause = undefined;
    this.#write();
    await this.#writing;
  }

  async close(): Promise<void> {
    await this.flush();
    this.#cancelPause?.();
    this.#cancelPause = undefined;
  }

  async clear(): Promise<void> {
    this.#next = undefined;
    await this.close();
    await rm(this.#path, { force: true });
  }

  #write(): void {
    const state = this.#next;
    if (state === undefined) return;
    this.#next = undefined;
    const text = encodeState(state);
    const durable = this.#isDurable;
    this.#isDurable = false;
    this.#writing = writeAtomically(this.#path, text, { durable })
      .catch((error: unknown) => {
        this.#log.warn('cannot keep the state of the networks: check that the disk works and has space', {
          path: this.#path,
          error: messageOf(error),
        });
      })
      .finally(() => {
        this.#writing = undefined;
        this.#cancelPause = this.#clock.timer(writePauseMs(text.length), () => {
          this.#cancelPause = undefined;
          this.#write();
        });
      });
  }
}

interface StoredState {
  readonly format: 1;
  readonly version: number;
  readonly self?: SelfRecord;
  readonly peers: readonly PeerRecord[];
  readonly networks: readonly NetworkRecord[];
  readonly tasks: readonly TaskRecord[];
  readonly services: readonly ServiceRecord[];
}

/**
 * Encodes the state for the file. Omits the encryption keys and the sites, so that they never reach
 * the disk.
 */
export function encodeState(state: NetworkState): string {
  const stored: StoredState = {
    format: 1,
    version: state.version,
    ...defined({ self: state.self }),
    peers: [...state.peers.values()],
    networks: [...state.networks.values()].map((network) => {
      const { keys: _, ...open } = network;
      return open;
    }),
    tasks: [...state.tasks.values()],
    services: [...state.services.values()],
  };
  return JSON.stringify(stored);
}

export function decodeState(text: string, leftOut: (error: unknown) => void = () => {}): NetworkState {
  const stored = JSON.parse(text) as StoredState;
  refuseNewer('state.json', stored.format, 1);
  if (stored.format !== 1) throw new Error(`unknown format ${String(stored.format)}`);
  const read = <R>(reader: Reader<R>, records: readonly unknown[]): readonly R[] =>
    records.flatMap((record) => {
      try {
        return [reader(record)];
      } catch (error) {
        leftOut(error);
        return [];
      }
    });
  const [self] = stored.self === undefined ? [] : read(recordReaders.self, [stored.self]);
  return {
    version: stored.version,
    ...defined({ self }),
    peers: new Map(read(recordReaders.peers, stored.peers).map((peer) => [peer.nodeId, peer])),
    networks: new Map(read(recordReaders.networks, stored.networks).map((network) => [network.id, network])),
    tasks: new Map(read(recordReaders.tasks, stored.tasks).map((task) => [task.taskId, task])),
    services: new Map(read(recordReaders.services, stored.services).map((service) => [service.id, service])),
  };
}
