/** Reads the parts of a server's name, which is `[BACKEND/]TASK:ADDRESS:PORT…`. Pure. */

export function backendOf(server: string): string {
  return server.split('/')[0] ?? '';
}

export function taskOf(server: string): string {
  return server.replace(/^[^/]*\//, '').split(':')[0] ?? '';
}

/** Returns `ADDRESS:PORT`. */
export function addressOf(server: string): string {
  return server.split(':').slice(1, 3).join(':');
}

/** Returns `TASK:ADDRESS:PORT`, which is the same for all servers that one check can judge. */
export function endpointOf(server: string): string {
  return `${taskOf(server)}:${addressOf(server)}`;
}
