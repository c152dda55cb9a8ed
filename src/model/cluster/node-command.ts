/** Words the commands that destroy something on the one host that answers them. Pure. */

import { shellArgument } from '../../lib/text.ts';

/**
 * Returns the command with its node's hostname or ID, which the client checks. Without that, a
 * `leave` for a worker that is pasted on a laptop would reach the manager in `TSCLUSTER_HOST`.
 */
export function formatNodeCommand(words: string, node: string): string {
  return `tscluster ${words} --node ${shellArgument(node)}`;
}
