/** Words the commands that destroy something on the one host that answers them. Pure. */

import { shellArgument } from '../../lib/text.ts';

/**
 * Returns the command with the name of its node, which the client checks. Without the name, a
 * `leave` for a worker that is pasted on a laptop would reach the manager in `TSCLUSTER_HOST`.
 */
export function formatNodeCommand(words: string, hostname: string): string {
  return `tscluster ${words} --node ${shellArgument(hostname)}`;
}
