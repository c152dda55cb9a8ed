/** Reads the networks, secrets and configs that a stack refers to, and no others. */

import type { ApiService, Client } from '../../../client/index.ts';
import { inParts } from '../../../client/request.ts';
import { ClusterError, invalid, isKind } from '../../../lib/errors.ts';
import type { ApiNetwork, ApiSecret } from '../../../model/messages/api-types.ts';
import { networksOf } from '../../../model/networks/network.ts';
import { type FileKind, listVersions } from '../../../model/services/file-versions.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { findNetwork, listDrift } from '../../../stack/deploy/network-drift.ts';
import type { Operation, Referenced } from '../../../stack/deploy/operations.ts';
import type { LoadedStack, StackPlan } from '../../../stack/index.ts';
import { refusals } from '../../../stack/refusals.ts';
import { stackFilters } from '../filters.ts';

interface Source {
  readonly stack: string;
  readonly loaded: LoadedStack;
  readonly plan: StackPlan;
}

interface NamedFile {
  readonly Kind: FileKind;
  readonly Name: string;
}

/** Reads what the stack's file names, and the networks of `present`, the stack's services now. */
export async function readReferenced(
  client: Client,
  source: Source,
  present: readonly ApiService[],
): Promise<Referenced> {
  const { secrets, configs, services } = source.plan;
  const [networks, files] = await Promise.all([
    readNetworks(client, source, present),
    readFiles(client, [
      ...secrets.map(({ Name }): NamedFile => ({ Kind: 'secret', Name })),
      ...configs.map(({ Name }): NamedFile => ({ Kind: 'config', Name })),
      ...services.flatMap(({ spec }) => listVersions(spec.TaskTemplate)),
    ]),
  ]);
  return { networks, ...files };
}

/** Reads the objects that these operations have written, whose ids the plan could not know. */
export async function readWritten(client: Client, operations: readonly Operation[]): Promise<Referenced> {
  const written = operations.filter(({ action }) => action === 'new' || action === 'changed');
  const [stack] = written.flatMap((one) => (one.kind === 'network' && one.spec.Labels[stackLabel]) || []);
  const [networks, files] = await Promise.all([
    stack === undefined ? [] : client.networks.list(stackFilters(stack, undefined)),
    readFiles(
      client,
      written.flatMap(({ kind, name }) => (kind === 'secret' || kind === 'config' ? { Kind: kind, Name: name } : [])),
    ),
  ]);
  return { networks, ...files };
}

/** Reads the present versions of these names. Leaves out those that do not exist. */
export async function readFiles(client: Client, files: readonly NamedFile[]): Promise<Omit<Referenced, 'networks'>> {
  const read = (kind: FileKind): Promise<Referenced['secrets']> =>
    inParts<ApiSecret>(
      files.flatMap(({ Kind, Name }) => (Kind === kind ? Name : [])),
      (names) => client[`${kind}s`].list({ names }),
    );
  const [secrets, configs] = await Promise.all([read('secret'), read('config')]);
  return { secrets, configs };
}

/** Reads the networks of these specs that are not `known`. Leaves out those that were removed. */
export function readNetworksOf(
  client: Client,
  specs: readonly ServiceSpec[],
  known: readonly ApiNetwork[] = [],
): Promise<readonly ApiNetwork[]> {
  const ids = specs.flatMap(({ TaskTemplate }) => networksOf(TaskTemplate));
  const unknown = ids.filter((id) => known.every(({ Id }) => Id !== id));
  return inParts(unknown, (id) => client.networks.list({ id }));
}

async function readNetworks(
  client: Client,
  { stack, loaded, plan }: Source,
  present: readonly ApiService[],
): Promise<readonly ApiNetwork[]> {
  const [external, own] = await Promise.all([
    findExternalNetworks(client, plan),
    client.networks.list(stackFilters(stack, undefined)),
  ]);
  // A name server may be in any network, and the advice on a changed network needs a free name.
  const hasServer = Object.values(loaded.file.services).some(({ dns = [] }) => dns.length > 0);
  const hasDrift = plan.networks.some((planned) => {
    const existing = findNetwork(planned, own);
    return existing !== undefined && listDrift(planned, existing).length > 0;
  });
  if (hasServer || hasDrift) return [...external, ...(await client.networks.list())];
  const specs = present.map(({ Spec }) => Spec);
  return [...external, ...own, ...(await readNetworksOf(client, specs, [...external, ...own]))];
}

/**
 * Finds the stack's external networks. Each comes under the name that the file uses, which may be
 * the beginning of an id, and then under its own.
 */
async function findExternalNetworks(client: Client, plan: StackPlan): Promise<readonly ApiNetwork[]> {
  const found: ApiNetwork[] = [];
  for (const name of plan.externalNetworks) {
    if (['host', 'bridge', 'none'].includes(name)) continue;
    try {
      const network = await client.networks.find(name);
      found.push({ ...network, Name: name }, network);
      if (network.Scope !== 'swarm') {
        throw invalid(
          `network "${name}" is declared as external, but it is not in the right scope: "${network.Scope}" instead of "swarm"`,
        );
      }
    } catch (error) {
      if (!isKind(error, 'not_found')) throw error;
      throw new ClusterError('not_found', refusals.noNetwork(name), { cause: error });
    }
  }
  return found;
}
