/**
 * The room for a stack's history. A deploy's first step stores one service, and in the same entry
 * the history of all others that have changed since the last deploy, as after a rollback.
 */

import type { StackHistory } from '../../model/releases/deploy-record.ts';
import type { Service } from '../../model/services/service.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { entryBytesMax } from '../store/codec.ts';

/** For the records of the deploys and of the step's service, as long as little has failed. */
const spareBytes = 32 * 1024;
/** What an entry needs to say which service a change is for. */
const changeBytes = 80;
/** A change with a point of about 90 bytes for each of the `deploysMax` deploys. */
const fullHistoryBytes = 1_000;

/** Returns how many services have room for a full history, if this spec is the largest of them. */
export function countServicesMax(spec: ServiceSpec): number {
  return Math.max(1, Math.floor(measureRoom(spec) / fullHistoryBytes));
}

/** Whether a step that writes this spec has room for the history, and for the services' points. */
export function hasRoom(spec: ServiceSpec, history: StackHistory, services: readonly Service[]): boolean {
  const bytes = services.reduce((sum, { deployPoints = [] }) => sum + changeBytes + measure(deployPoints), 0);
  return bytes + measure(history) <= measureRoom(spec);
}

/** An update stores three specs: the new one, the previous one and a revision. */
function measureRoom(spec: ServiceSpec): number {
  return entryBytesMax - 3 * measure(spec) - spareBytes;
}

function measure(value: object): number {
  return Buffer.byteLength(JSON.stringify(value));
}
