/** The limit on the size of a service's spec. */

import { invalid } from '../../../lib/errors.ts';
import type { ServiceSpec } from '../../../model/spec.ts';

/**
 * An update stores three specs in one entry of 1.5 MiB: the new one, the previous one and a
 * revision. The rest is for the service's records.
 */
const specBytesMax = 480 * 1024;

/**
 * Refuses a spec with which the service could never be updated. A service that is too large already
 * is left to the store's limit, so that it can still be scaled. Errors: `invalid`.
 */
export function checkSize(spec: ServiceSpec, present: ServiceSpec | undefined): void {
  const bytes = measure(spec);
  if (bytes <= specBytesMax || (present !== undefined && measure(present) > specBytesMax)) return;
  throw invalid(
    `the spec is too large: it has ${Math.ceil(bytes / 1024)} KiB, and a service may have ${specBytesMax / 1024} KiB. Move large variables, labels or arguments into a config, which the container reads as a file`,
  );
}

/** Leaves a service of the largest size room for a small spec that waits. */
const spareBytes = 32 * 1024;

/**
 * Refuses a spec that is too large to wait beside the present one. It would be a fourth in the
 * entry of each restart or rotation, and so block them. Errors: `invalid`.
 */
export function checkWaitingSize(waiting: ServiceSpec, present: ServiceSpec): void {
  const [bytes, room] = [measure(waiting), 3 * (specBytesMax - measure(present)) + spareBytes];
  if (bytes <= room) return;
  throw invalid(
    `service ${waiting.Name} is too large for an update that waits: the new spec has ${Math.ceil(bytes / 1024)} KiB, and ${Math.max(0, Math.floor(room / 1024))} KiB fit beside the present one. Move large variables, labels or arguments into a config, or update the services that it depends on first`,
  );
}

function measure(spec: ServiceSpec): number {
  return Buffer.byteLength(JSON.stringify(spec));
}
