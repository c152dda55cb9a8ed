/** Settles the hostnames of a deploy's services whose data depends on them. */

import type { ApiService, Client } from '../../client/index.ts';
import { printable } from '../../lib/text.ts';
import type { ServicePlan } from '../../stack/convert.ts';
import type { StackFile } from '../../stack/document.ts';
import type { Notice } from '../../stack/notices.ts';
import { addStableHostname, deriveHostname, describeHostnameRisk } from '../../stack/stable-hostname.ts';
import { getDefaultHostname } from '../../tasks/name.ts';

/** Adds the hostnames that are safe to add, and warns of the services that stay without one. */
export async function settleHostnames(
  client: Client,
  file: StackFile,
  planned: readonly ServicePlan[],
  present: readonly ApiService[],
): Promise<{ readonly services: readonly ServicePlan[]; readonly notices: readonly Notice[] }> {
  const services: ServicePlan[] = [];
  const notices: Notice[] = [];
  for (const service of planned) {
    const { key } = service;
    const existing = present.find(({ Spec }) => Spec.Name === service.spec.Name);
    const spec = file.services[key]?.hostname ? service.spec : addStableHostname(key, service.spec, existing?.Spec);
    services.push({ ...service, spec });
    const risk = describeHostnameRisk(spec);
    if (risk === undefined || existing === undefined) continue;
    const last = await findLastHostname(client, existing);
    const purpose = last === undefined ? 'To keep its data from now on' : 'To keep its present data';
    const text = `${spec.Name}: ${risk}. ${purpose}, write hostname: ${JSON.stringify(last ?? deriveHostname(key))}`;
    notices.push({ kind: 'no-hostname', text: printable(text), services: [key] });
  }
  return { services, notices };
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
