/**
 * Remembers what a command of Docker's client has written. Its requests name no command, but all go
 * over one connection. The store cannot tell the command that waits for a write from the one that
 * has rolled it back, nor one deploy's migration from that of the deploy before.
 */

import type { FastifyRequest } from 'fastify';
import type { Service } from '../../model/objects.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { migrationsOf } from '../../releases/migration.ts';

/** More than a stack can have. A connection that writes further services is no such command. */
const writesMax = 5_000;

interface CommandWrite {
  /** The service's `droppedWrites` after the write. Absent: the write has not had to wait. */
  readonly droppedWrites?: number;
}

/** The writes of each connection, by the name of the service. */
const commands = new WeakMap<object, Map<string, CommandWrite>>();

export function isFromDockersClient({ headers }: FastifyRequest): boolean {
  return headers['user-agent']?.startsWith('Docker-Client/') === true;
}

/** Notes a write that has succeeded. `waiting`: the service, if that write now lies beside it. */
export function noteWrite(request: FastifyRequest, name: string, waiting?: Service): void {
  if (!isFromDockersClient(request)) return;
  const writes = commands.getOrInsertComputed(request.socket, () => new Map());
  if (writes.size < writesMax) writes.set(name, waiting ? { droppedWrites: waiting.droppedWrites ?? 0 } : {});
}

export function findWrite(request: FastifyRequest, name: string): CommandWrite | undefined {
  return commands.get(request.socket)?.get(name);
}

/** Lists the spec's migrations that the request's command has written. */
export function listSentMigrations(request: FastifyRequest, { Labels }: ServiceSpec): readonly string[] {
  const writes = commands.get(request.socket);
  return writes === undefined ? [] : migrationsOf(Labels).filter((name) => writes.has(name));
}
