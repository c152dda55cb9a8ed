import type { Command } from 'commander';

/**
 * Lets `--socket` of `init` and `join` also say where to look for the daemon, unless `--host` is
 * given.
 */
export function adoptSocket(command: Command): void {
  const socket: unknown = command.opts()['socket'];
  if (typeof socket === 'string' && command.opts()['host'] === undefined) {
    command.setOptionValueWithSource('host', `unix://${socket}`, 'implied');
  }
}
