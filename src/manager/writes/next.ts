/** Stores, makes and fails the write that waits beside a service (`Service.next`). */

import { defined } from '../../lib/defined.ts';
import { lookup } from '../../model/lookup.ts';
import type { Service } from '../../model/objects.ts';
import { noteScaling } from '../../model/releases/revisions.ts';
import { keepAccessRules } from '../../model/releases/rollback.ts';
import { withVersions } from '../../model/services/file-versions.ts';
import type { NextFailure, NextSpec, WriteRecords } from '../../model/services/service.ts';
import type { ServiceMode, ServiceSpec } from '../../model/spec.ts';
import type { Transaction } from '../store/port.ts';
import { recordLateStep } from './deploys.ts';
import { recorded } from './records.ts';
import { writeAddresses, writeRotation, writeSpec } from './service.ts';

/**
 * Stores the write beside the service. Only its `auth` and `allow` are written at once, so that a
 * failed migration leaves no route open.
 */
export function queueWrite(
  tx: Transaction,
  service: Service,
  next: NextSpec,
  { by, step }: WriteRecords = next.records,
): void {
  const queued = { ...service, next };
  if (next.spec === undefined) return tx.update('service', queued);
  const records = defined({ by, step });
  const guarded = keepAccessRules(service.spec, [next.spec]);
  if (guarded === service.spec) return tx.update('service', recorded(queued, service, records, tx.now));
  writeAddresses(tx, queued, guarded, records);
}

/** Returns the service without its record, for the write that fulfils it. */
function withoutRecord({ next: _, ...service }: Service): Service {
  return service;
}

/** Gives the service the spec that has waited. `spec` is that one after its checks. */
export function writeWaitingSpec(tx: Transaction, service: Service, spec: ServiceSpec): void {
  const { records = {}, askedMode } = service.next ?? {};
  writeSpec(tx, withoutRecord(service), { ...spec, Mode: askedMode ?? spec.Mode }, records);
  if (records.step !== undefined) recordLateStep(tx, lookup(tx, 'service', service.id));
  if (askedMode !== undefined) repeatScaling(tx, service, spec.Mode);
}

/**
 * Stores a scaling from the time of the wait again, as if it had come after the write. So a
 * rollback of that write does not undo it.
 */
function repeatScaling(tx: Transaction, { id, scaling, lastSize }: Service, Mode: ServiceMode): void {
  const written = lookup(tx, 'service', id);
  tx.update('service', {
    ...written,
    spec: { ...written.spec, Mode },
    scaling: noteScaling(written, scaling?.at ?? tx.now, scaling?.by),
    ...defined({ lastSize }),
  });
}

/** Gives the service the version of a secret or config that has waited. Returns the service. */
export function writeWaitingRotation(tx: Transaction, service: Service): Service {
  const { rotation, records } = service.next ?? {};
  if (rotation === undefined) return service;
  writeRotation(tx, withoutRecord(service), withVersions(service.spec, [rotation]), rotation, records?.by);
  return lookup(tx, 'service', service.id);
}

/** Lets the first tasks of a new service start. */
export function releaseFirstTasks(tx: Transaction, service: Service): void {
  tx.update('service', withoutRecord(service));
}

/** Records that the write is never made. Its registry credentials are of no further use. */
export function failWrite(tx: Transaction, service: Service, failure: Omit<NextFailure, 'at'>): void {
  if (service.next === undefined) return;
  const { registryAuth: _, ...records } = service.next.records;
  tx.update('service', { ...service, next: { ...service.next, records, failure: { ...failure, at: tx.now } } });
}
