/** Reads the volumes that concern some services, without those of other stacks. */

import type { Client } from '../../client/index.ts';
import type { ApiVolumes } from '../../model/messages/api-types.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { mountsOfSpec } from '../../stack/mounts/choose.ts';

/**
 * Lists the volumes that these services may mount or have used, and those in `names`. The list may
 * have further volumes.
 */
export async function listVolumesOf(
  client: Client,
  specs: readonly ServiceSpec[],
  names: readonly string[] = [],
): Promise<ApiVolumes> {
  const prefixes = [...names, ...specs.flatMap(listPrefixes)];
  return prefixes.length === 0 ? { Volumes: [] } : client.volumes.listAbout({ prefixes });
}

/** Lists how the names of the service's slots and volumes begin. */
function listPrefixes(spec: ServiceSpec): readonly string[] {
  const sources = mountsOfSpec(spec).flatMap(({ Type, Source }) => (Type === 'volume' && Source) || []);
  const cutAtTemplate = (source: string): string =>
    source.replaceAll(/\{\{ *\.Service\.Name *\}\}/g, spec.Name).split('{{')[0] ?? '';
  return [`${spec.Name}.`, ...sources.map(cutAtTemplate)];
}
