/**
 * The published ports of the whole cluster. All nodes share one machine, so each port is one
 * listener on 127.0.0.1, which stays while any node uses it. `cluster.ts` chooses the task that
 * answers.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { ClusterError } from '../lib/errors.ts';

export type Answer = (port: number, request: IncomingMessage, response: ServerResponse) => void;

interface Listener {
  readonly server: Server;
  readonly listening: Promise<number>;
  readonly owners: Set<string>;
}

export class PublishedPorts {
  readonly #answer: Answer;
  readonly #listeners = new Map<number, Listener>();

  constructor(answer: Answer) {
    this.#answer = answer;
  }

  /**
   * Listens on the port for `owner`, and returns the port's number; 0 asks for any free port.
   * Errors: `failed_precondition` if the port is unavailable.
   */
  async acquire(port: number, owner: string): Promise<number> {
    const listener = this.#listeners.get(port) ?? this.#listen(port);
    listener.owners.add(owner);
    const bound = await listener.listening;
    if (port === 0) this.#listeners.set(bound, listener);
    return bound;
  }

  release(port: number, owner: string): void {
    const listener = this.#listeners.get(port);
    if (listener?.owners.delete(owner) !== true || listener.owners.size > 0) return;
    this.#listeners.delete(port);
    listener.server.close();
    listener.server.closeAllConnections();
  }

  #listen(port: number): Listener {
    const server = createServer((request, response) => {
      this.#answer((server.address() as AddressInfo).port, request, response);
    });
    const listening = new Promise<number>((resolve, reject) => {
      server.once('error', (error: NodeJS.ErrnoException) => {
        this.#listeners.delete(port);
        reject(new ClusterError('failed_precondition', reasonOf(error, port), { cause: error }));
      });
      server.listen(port, '127.0.0.1', () => resolve((server.address() as AddressInfo).port));
    });
    const listener = { server, listening, owners: new Set<string>() };
    if (port !== 0) this.#listeners.set(port, listener);
    return listener;
  }
}

function reasonOf(error: NodeJS.ErrnoException, port: number): string {
  const where = `port ${port} of this machine`;
  if (error.code === 'EADDRINUSE') return `another program has ${where}: stop that, or publish another port`;
  if (error.code === 'EACCES') return `only root may listen on ${where}: publish one above 1023`;
  return `cannot listen on ${where}: ${error.message}`;
}
