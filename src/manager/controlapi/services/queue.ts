/**
 * Decides whether a service gets a checked spec at once, or whether the spec waits beside it
 * (`releases/next.ts`). `turns.ts` makes the writes that wait.
 */

import { defined } from '../../../lib/defined.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { listed } from '../../../lib/listed.ts';
import { sameCode, sameMode } from '../../../model/equal.ts';
import { lookup } from '../../../model/lookup.ts';
import type { ControlRequest } from '../../../model/messages/control.ts';
import type { Service } from '../../../model/objects.ts';
import { imageIn } from '../../../model/releases/image-pin.ts';
import { isScaled } from '../../../model/releases/update.ts';
import { listVersions, usesVersion, withVersions } from '../../../model/services/file-versions.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { mergeSpecs } from '../../../model/services/merge-specs.ts';
import { isUnreleased, isWaiting } from '../../../model/services/next-spec.ts';
import type { AwaitedChange, NextSpec, WriteRecords } from '../../../model/services/service.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { runsOnce } from '../../../releases/change.ts';
import { isRun } from '../../../releases/dependencies.ts';
import { migrationsOf } from '../../../releases/migration.ts';
import {
  type AskedWrite,
  isInDeploy,
  listExpectedChanges,
  listOpenChanges,
  listUnreleasedTakers,
  noteChange,
} from '../../../releases/next.ts';
import type { Transaction } from '../../store/port.ts';
import { queueWrite, writeWaitingRotation } from '../../writes/next.ts';
import { omitNext, writeSpec } from '../../writes/service.ts';
import { checkWaitingSize } from './size.ts';

/** A request for a spec that has passed its checks. */
export interface SpecRequest
  extends Pick<ControlRequest<'service.update'>, 'intent' | 'leaves' | 'limitedTo' | 'sent'> {
  readonly spec: ServiceSpec;
  readonly records: WriteRecords;
}

export function writeOrQueue(tx: Transaction, service: Service, request: SpecRequest): void {
  const { spec, records, intent } = request;
  const next = isWaiting(service) ? service.next : undefined;
  const isRelease = records.step !== undefined || intent !== undefined || imageIn(spec) !== imageIn(service.spec);
  if (isUnreleased(service)) writeUnreleased(tx, service, request, isRelease);
  else if (next?.spec !== undefined && intent === 'amend') amend(tx, service, next, request);
  else if (next?.spec !== undefined && !isRelease) writeToBoth(tx, service, { ...next, spec: next.spec }, request);
  else if (next?.rotation !== undefined && (isRelease || bringsCode(service, spec))) {
    // A rotation waits in `next`, where this write would replace it. So it is made now: the new
    // password must neither be lost, nor wait for a release that may fail.
    const { rotation } = next;
    const replaced = listVersions(service.spec.TaskTemplate).find(({ Name }) => Name === rotation.Name);
    const rotated = usesVersion(spec, replaced?.ID ?? '') ? withVersions(spec, [rotation]) : spec;
    writeOrQueue(tx, writeWaitingRotation(tx, service), { ...request, spec: rotated });
  } else writeNew(tx, service, request, isRelease);
}

/** Lets the first tasks of a new service wait for its unfinished migrations. */
export function queueFirstTasks(tx: Transaction, id: string, request: SpecRequest): void {
  const { records, limitedTo } = request;
  const service = lookup(tx, 'service', id);
  const write = { records: defined({ by: records.by, step: records.step }), ...defined({ limitedTo }), at: tx.now };
  const open = listOpenChanges(tx, service, write, isRun);
  const after = addExpected(tx, service, write, request, open);
  if (after.length > 0) queueWrite(tx, service, { ...write, after });
}

/** Warns if a new image by hand would wait for other services. */
export function warnOfWait(tx: Transaction, service: Service, spec: ServiceSpec): readonly string[] {
  if (isUnreleased(service) || imageIn(spec) === imageIn(service.spec)) return [];
  const request = { spec, records: {} };
  const names = listAwaitedChanges(tx, service, { ...request, at: tx.now }, request, true).map(({ name }) => name);
  if (names.length === 0) return [];
  return [`the update of ${spec.Name} would wait for ${listed(names)}, and be dropped after a failure there`];
}

/**
 * Whether a deploy's write of `spec` would wait. `tx` has the writes of its plan, which lacks the
 * unchanged migrations that run again.
 */
export function wouldWaitInDeploy(tx: Transaction, service: Service, spec: ServiceSpec): boolean {
  if (!bringsCode(service, spec)) return false;
  if (migrationsOf(spec.Labels).length > 0) return true;
  const request = { spec, records: { step: { Number: 0, Step: 0, Removed: [], Next: '' } } };
  return listAwaitedChanges(tx, service, { ...request, at: tx.now }, request, true).length > 0;
}

/** Whether Docker's `stack deploy` creates the service. Our own sends a step. */
export function isCreatedByDocker(spec: ServiceSpec, { step }: WriteRecords): boolean {
  return step === undefined && spec.Labels[stackLabel] !== undefined;
}

function bringsCode(service: Service, spec: ServiceSpec): boolean {
  return !sameCode(service.spec.TaskTemplate, spec.TaskTemplate);
}

/** Writes a service that has never been allowed to start. It has no code to keep meanwhile. */
function writeUnreleased(tx: Transaction, service: Service, request: SpecRequest, isRelease: boolean): void {
  const { spec, records } = request;
  const asksAgain = isRelease || (!isWaiting(service) && !isScaled(service.spec, spec));
  writeSpec(tx, asksAgain ? omitNext(service) : service, spec, records);
  if (asksAgain) queueFirstTasks(tx, service.id, request);
}

/** Replaces the waiting spec by one that a client has made from it. */
function amend(tx: Transaction, service: Service, next: NextSpec, { spec, records, ...request }: SpecRequest): void {
  checkWaitingSize(spec, service.spec);
  const { limitedTo: _, ...rest } = next;
  const isSameImage = next.spec !== undefined && imageIn(next.spec) === imageIn(spec);
  const { commit, registryAuth, ...unchanged } = next.records;
  const amended = {
    ...rest,
    spec,
    records: {
      ...unchanged,
      ...defined({ registryAuth: records.registryAuth ?? registryAuth }),
      ...(isSameImage && defined({ commit })),
    },
    ...defined({ limitedTo: request.limitedTo }),
  };
  queueWrite(tx, service, amended, { by: records.by });
}

/**
 * Makes a change by hand at once, and also in the waiting spec, which would otherwise undo it.
 * Errors: `failed_precondition`.
 */
function writeToBoth(
  tx: Transaction,
  service: Service,
  next: NextSpec & { readonly spec: ServiceSpec },
  { spec, records }: SpecRequest,
): void {
  const { spec: merged, conflicts } = mergeSpecs({ before: service.spec, changed: spec, waiting: next.spec });
  if (conflicts.length > 0) {
    throw new ClusterError(
      'failed_precondition',
      `service ${spec.Name} has an update that waits, and that changes ${listed(conflicts)} too. Run this command again after that update, or drop it first with "tscluster service rollback ${spec.Name}"`,
    );
  }
  const askedMode = next.askedMode ?? (sameMode(merged.Mode, next.spec.Mode) ? undefined : next.spec.Mode);
  writeSpec(tx, { ...service, next: { ...next, spec: merged, ...defined({ askedMode }) } }, spec, records);
}

/** Writes or queues a spec that takes the place of any that waits. */
function writeNew(tx: Transaction, service: Service, request: SpecRequest, isRelease: boolean): void {
  const { spec, records, limitedTo, leaves = [] } = request;
  const judged = { mounts: service.spec.TaskTemplate.ContainerSpec.Mounts ?? [], leaves };
  const write = { spec, records, judged, ...defined({ limitedTo }), at: tx.now };
  const runsCode = bringsCode(service, spec) || (isRelease && runsOnce(tx, service));
  const takers = listUnreleasedTakers(tx, service, write).filter((one) => isInDeploy(one, service, write));
  const after = [
    ...(runsCode ? listAwaitedChanges(tx, service, write, request, isRelease) : []),
    ...takers.map(noteChange),
  ];
  // The number 0 marks the dry run of a deploy. That checks the stack as it will be in the end, so
  // it writes each spec at once.
  const isPlan = records.step?.Number === 0;
  if (after.length > 0) checkWaitingSize(spec, service.spec);
  if (after.length === 0 || isPlan) writeSpec(tx, isRelease ? omitNext(service) : service, spec, records);
  else queueWrite(tx, omitNext(service), { ...write, after });
}

/**
 * Lists what new code waits for: the changes that are under way or of its own deploy, and for a
 * release each unfinished migration. A dependency whose update has failed earlier does not count,
 * or it would block the write that repairs this service.
 */
function listAwaitedChanges(
  tx: Transaction,
  service: Service,
  write: AskedWrite,
  request: SpecRequest,
  isRelease: boolean,
): readonly AwaitedChange[] {
  const open = listOpenChanges(tx, service, write, (dependency, { state }) =>
    isRun(dependency) ? isRelease : state === 'underway' || isInDeploy(dependency.service, service, write),
  );
  return addExpected(tx, service, write, request, open);
}

/** Adds the migrations that Docker's `stack deploy` has yet to send. */
function addExpected(
  tx: Transaction,
  service: Service,
  write: AskedWrite,
  { intent, sent = [] }: SpecRequest,
  open: readonly AwaitedChange[],
): readonly AwaitedChange[] {
  const expected = intent === 'release' ? listExpectedChanges(tx, service, write, sent) : [];
  return [...open.filter(({ name }) => !expected.some((one) => one.name === name)), ...expected];
}
