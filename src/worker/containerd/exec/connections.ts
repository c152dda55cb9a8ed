/**
 * Connects to container ports from inside their network namespace, since a program may listen on
 * 127.0.0.1 only. Node.js cannot switch namespaces, so a helper process proxies from a Unix socket.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { makeFolder } from '../../../lib/atomic-file.ts';
import { ClusterError } from '../../../lib/errors.ts';
import type { Connection } from '../../executor/port.ts';
import { type EmbeddedProgram, embed } from '../../system/embedded.ts';
import { start } from '../../system/run.ts';

export const program: EmbeddedProgram = embed('src/worker/containerd/embedded/port-relay.cjs');

export class Connections {
  readonly #directory: string;
  /** The helpers' sockets, by process and port. */
  readonly #helpers = new Map<string, Promise<string>>();
  #started = 0;

  /** Sockets of helpers are made in this folder. */
  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Connects to a port of a container. `pid` is a process of that container. */
  async connect(pid: number, port: number): Promise<Connection> {
    const key = `${pid} ${port}`;
    const helper = this.#helpers.getOrInsertComputed(key, () =>
      this.#start(key, [`--net=/proc/${pid}/ns/net`, String(port)]),
    );
    const socket = connect({ path: await helper, allowHalfOpen: true });
    await accepted(socket, port);
    return {
      output: socket,
      write: (bytes) => new Promise((resolve) => socket.write(bytes, () => resolve())),
      end: () => socket.end(),
      destroy: () => socket.destroy(),
    };
  }

  async #start(key: string, [network = '', port = '']: readonly string[]): Promise<string> {
    await makeFolder(this.#directory, 0o700);
    const path = join(this.#directory, `${this.#started++}`);
    const ready = Promise.withResolvers<string>();
    const node = [process.execPath, '--max-old-space-size=32', '-e', program];
    const { ended } = start('nsenter', [network, ...node, path, port], () => ready.resolve(path));
    const forget = () => void this.#helpers.delete(key);
    ended.then(forget, (error: unknown) => {
      forget();
      ready.reject(error);
    });
    return ready.promise;
  }
}

/**
 * Waits until the helper has connected to the port. Errors: `failed_precondition` when nothing
 * accepts.
 */
async function accepted(socket: Socket, port: number): Promise<void> {
  socket.on('error', () => {}); // closes it
  await Promise.race([once(socket, 'readable'), once(socket, 'close')]);
  if (socket.read(1) !== null) return;
  socket.destroy();
  const text = `nothing accepts connections on port ${port} of the container`;
  throw new ClusterError('failed_precondition', text);
}
