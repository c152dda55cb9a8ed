/** Which daemon a command talks to. docs/reference/client.md has the order. */
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { defaultHost, type Endpoint } from '../client/index.ts';
import { isPackaged } from '../lib/installation.ts';
import { defaultDataDir, defaultSocket } from '../model/api-socket.ts';
import type { World } from './context.ts';
import { CliError } from './failure.ts';

export interface Choice {
  readonly host: string | undefined;
  readonly context: string | undefined;
  readonly verb: string;
  /** This machine has a daemon, even if that is stopped. */
  readonly hasDaemon: boolean;
}

/** These start a daemon on a machine that has none. */
const startingVerbs = ['init', 'join', 'restore'];

/** Most commands on a node need none of it. */
const contexts = () => import('./docker-context.ts');

export async function chooseEndpoint(world: Pick<World, 'env' | 'cwd'>, choice: Choice): Promise<Endpoint> {
  const { env } = world;
  if (choice.context !== undefined) {
    if (choice.host !== undefined)
      throw new CliError('Error: --host and --context cannot be combined: use one of them');
    return (await contexts()).readContext(world, choice.context);
  }
  const host = choice.host ?? (env['TSCLUSTER_HOST'] || undefined);
  if (host !== undefined) return host.startsWith('tcp:') ? (await contexts()).endpointOf(env, host) : { host };
  if (choice.hasDaemon || startingVerbs.includes(choice.verb)) return { host: defaultHost };
  return (await contexts()).currentContext(world);
}

export function hasLocalDaemon(env: World['env']): boolean {
  return isPackaged || [dirname(defaultSocket), env['TSCLUSTER_DATA_DIR'] || defaultDataDir].some(existsSync);
}
