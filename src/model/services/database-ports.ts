/** Recognises the ports of a database. Pure. */

import { imageIn } from '../releases/image-pin.ts';
import type { ServiceSpec } from '../spec.ts';
import { databaseOf, isDatabaseImage } from '../volumes/database-servers.ts';
import { databases } from '../volumes/databases.ts';
import { ownLabels } from './labels.ts';

/** Whether this port of the service's containers is a database's. */
export function isDatabasePort(spec: ServiceSpec, target: number): boolean {
  if (!ownLabels.database.read(spec.Labels)) return false;
  const isServer = isDatabaseImage(imageIn(spec)) && databaseOf(spec) !== undefined;
  return isServer || Object.values(databases).some(({ port }) => port === target);
}
