/**
 * The protocol between the daemon and the DNS process: JSON lines over a Unix socket. The process
 * sends `hello`. The daemon sends all records, then only changes. Each `commit` is acknowledged
 * once it is applied.
 */
import type { Socket } from 'node:net';
import type { Changes } from './records.ts';

/** A process with another version of the protocol is replaced. */
export const protocolVersion = 4;
/** The most records per message. The process applies a message without yielding. */
export const recordsPerLine = 500;
const lineBytesMax = 16 * 1024 * 1024;

export interface Hello {
  readonly kind: 'hello';
  readonly protocol: number;
  /** The program's version: an upgrade replaces the process, too. */
  readonly version: string;
  readonly pid: number;
}

export interface Listen {
  readonly address: string;
  readonly port: number;
}

export interface Update {
  readonly kind: 'update';
  /** Starts a full state, which replaces the current one at the next commit. */
  readonly reset?: true;
  readonly changes: Changes;
}

export interface Commit {
  readonly kind: 'commit';
  readonly number: number;
  /** Absent: the node has no subnet for containers yet. */
  readonly listen?: Listen;
}

export type Order = Update | Commit | { readonly kind: 'ping' } | { readonly kind: 'end' };

/** `listening`: a bind that failed at the last commit has now succeeded. */
export type Report =
  | Hello
  | { readonly kind: 'done'; readonly number: number; readonly problem?: string }
  | { readonly kind: 'pong' }
  | { readonly kind: 'listening' };

export function say(socket: Socket, message: Order | Report): void {
  if (!socket.destroyed) socket.write(`${JSON.stringify(message)}\n`);
}

/** Calls `handle` for each complete line. Ends the connection at a line that is no message. */
export function onMessages<M extends Order | Report>(socket: Socket, handle: (message: M) => void): void {
  let received: Buffer[] = [];
  let bytes = 0;
  socket.on('data', (chunk: Buffer) => {
    let rest = chunk;
    for (let end = rest.indexOf(10); end >= 0; end = rest.indexOf(10)) {
      const line = Buffer.concat([...received, rest.subarray(0, end)]).toString('utf8');
      [received, bytes, rest] = [[], 0, rest.subarray(end + 1)];
      const message = parse(line);
      if (message === undefined) return void socket.destroy();
      handle(message as M);
    }
    bytes += rest.length;
    if (rest.length > 0) received.push(rest);
    if (bytes > lineBytesMax) socket.destroy();
  });
}

/**
 * Parses a line, and checks only that it has a `kind`. That is enough, because both ends have the
 * same version.
 */
function parse(line: string): unknown {
  try {
    const message: unknown = JSON.parse(line);
    return typeof message === 'object' && message !== null && 'kind' in message ? message : undefined;
  } catch {
    return undefined;
  }
}
