/** Which daemon a command talks to. docs/reference/client.md has the order. */
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { splitAddresses } from '../../client/address.ts';
import { defaultHost, type Endpoint } from '../../client/index.ts';
import { isPackaged } from '../../lib/installation.ts';
import { defaultDataDir, defaultSocket } from '../../model/api-socket.ts';
import type { World } from '../context.ts';
import { CliError } from '../failure.ts';
import type { ChosenEndpoint } from './docker-context.ts';

export interface Choice {
  readonly host: string | undefined;
  readonly context: string | undefined;
  /** The command's verb, with its noun if it has one: `volume restore`. */
  readonly verb: string;
  /** This machine has a daemon, even if that is stopped. */
  readonly hasDaemon: boolean;
}

/** The verbs that start a daemon on a machine that has none. */
const startingVerbs = ['init', 'join', 'restore'];

/** Whether a command is about one host, so that no other may answer in its place. */
export function isAboutOneHost(verb: string): boolean {
  return [...startingVerbs, 'leave', 'recover', 'unlock'].includes(verb);
}

/** Loads the code for Docker's contexts on demand, since most commands on a node do not need it. */
const contexts = () => import('./docker-context.ts');

export async function chooseEndpoint(world: Pick<World, 'env' | 'cwd'>, choice: Choice): Promise<ChosenEndpoint> {
  const endpoint = await findEndpoint(world, choice);
  return isAboutOneHost(choice.verb) ? { ...endpoint, host: splitAddresses(endpoint.host)[0] ?? '' } : endpoint;
}

/** Says how to name more managers than this one. Undefined for the daemon of this machine. */
export function adviseOtherManagers({ host, tls }: Endpoint): string | undefined {
  const scheme = /^(ssh|tcp|http):/.exec(host)?.[1];
  if (scheme === undefined) return undefined;
  const other = scheme === 'ssh' ? 'ssh://USER@HOST' : 'tcp://HOST:PORT';
  const file =
    tls === undefined
      ? ''
      : '\nFor --context, "tscluster access create" on another manager writes a file that names them all.';
  return `If the cluster has other managers, name them too, in -H or TSCLUSTER_HOST: ${host},${other}${file}`;
}

async function findEndpoint(world: Pick<World, 'env' | 'cwd'>, choice: Choice): Promise<ChosenEndpoint> {
  const { env } = world;
  if (choice.context !== undefined) {
    if (choice.host !== undefined)
      throw new CliError('Error: --host and --context cannot be combined: use one of them');
    return (await contexts()).readContext(world, choice.context);
  }
  const host = choice.host ?? (env['TSCLUSTER_HOST'] || undefined);
  if (host !== undefined) {
    const hasTcp = splitAddresses(host).some((address) => address.startsWith('tcp:'));
    return hasTcp ? (await contexts()).endpointOf(env, host) : { host };
  }
  if (choice.hasDaemon || startingVerbs.includes(choice.verb)) return { host: defaultHost };
  return (await contexts()).currentContext(world);
}

export function hasLocalDaemon(env: World['env']): boolean {
  return isPackaged || [dirname(defaultSocket), env['TSCLUSTER_DATA_DIR'] || defaultDataDir].some(existsSync);
}
