/** Settles the hostnames of a deploy's services whose data depends on them. */

import type { ApiService, Client } from '../../../client/index.ts';
import { printable } from '../../../lib/text.ts';
import { describeHostnameRisk } from '../../../model/volumes/hostname-risk.ts';
import type { ServicePlan } from '../../../stack/convert.ts';
import type { Notice } from '../../../stack/deploy/notices.ts';
import type { StackFile } from '../../../stack/file/document.ts';
import { addStableHostname, deriveHostname, sharesDataFolder } from '../../../stack/stable-hostname.ts';
import { getDefaultHostname } from '../../../tasks/name.ts';

/**
 * Adds the hostnames that are safe to add, and warns of the services that stay without a hostname
 * or are renamed.
 */
export async function settleHostnames(
  client: Client,
  file: StackFile,
  planned: readonly ServicePlan[],
  present: readonly ApiService[],
): Promise<{ readonly services: readonly ServicePlan[]; readonly notices: readonly Notice[] }> {
  const services: ServicePlan[] = [];
  const notices: Notice[] = [];
  const dropped = present.filter(({ Spec }) => !planned.some(({ spec }) => spec.Name === Spec.Name));
  for (const service of planned) {
    const { key } = service;
    const existing = present.find(({ Spec }) => Spec.Name === service.spec.Name);
    const spec = file.services[key]?.hostname ? service.spec : addStableHostname(key, service.spec, existing?.Spec);
    services.push({ ...service, spec });
    const renaming = existing ? undefined : await describeRenaming(client, service, dropped);
    const warning = renaming ?? (await describeMissingHostname(client, { key, spec }, existing));
    if (warning !== undefined)
      notices.push({ kind: 'no-hostname', text: printable(`${spec.Name}: ${warning}`), services: [key] });
  }
  return { services, notices };
}

async function describeMissingHostname(
  client: Client,
  { key, spec }: Pick<ServicePlan, 'key' | 'spec'>,
  existing: ApiService | undefined,
): Promise<string | undefined> {
  const risk = describeHostnameRisk(spec);
  if (risk === undefined) return undefined;
  const last = existing && (await findLastHostname(client, existing));
  const purpose = last === undefined ? 'To keep its data from now on' : 'To keep its present data';
  return `${risk}. ${purpose}, write hostname: ${JSON.stringify(last ?? deriveHostname(key))}`;
}

/**
 * Warns of a new service that takes over the data folder of a service that has left the file, but
 * not that service's hostname.
 */
async function describeRenaming(
  client: Client,
  { key, spec }: ServicePlan,
  dropped: readonly ApiService[],
): Promise<string | undefined> {
  if (describeHostnameRisk(spec) === undefined) return undefined;
  const former = dropped.find(({ Spec }) => sharesDataFolder(spec, Spec));
  if (former === undefined) return undefined;
  const last = await findLastHostname(client, former);
  if (last === undefined || last === deriveHostname(key)) return undefined;
  return `it finds the data of ${former.Spec.Name} only under that service's hostname. To keep that data, write hostname: ${JSON.stringify(last)}`;
}

/** Finds the hostname of the task that runs, or else of the last that may have run. */
async function findLastHostname(client: Client, { ID }: ApiService): Promise<string | undefined> {
  const tasks = (await client.tasks.list({ service: [ID] })).toSorted(
    (one, other) => Date.parse(other.CreatedAt) - Date.parse(one.CreatedAt),
  );
  const task =
    tasks.find(({ Status }) => ['running', 'starting'].includes(Status.State)) ??
    tasks.find(({ Status }) => Status.ContainerStatus && ['complete', 'shutdown', 'failed'].includes(Status.State));
  return task && (task.Spec.ContainerSpec.Hostname || getDefaultHostname(task.ID));
}
