/** Every change of the records of removed services (`model/volumes/removed.ts`). */

import type { Service } from '../../model/objects.ts';
import { stackLabel } from '../../model/services/labels.ts';
import { originOf } from '../../model/services/one-off.ts';
import { hasSameImage, listKinKeys } from '../../model/services/renamed.ts';
import { expectsData, hasData } from '../../model/volumes/data.ts';
import { keepsVolumes } from '../../model/volumes/kept.ts';
import {
  formatRemovedKey,
  listRemoved,
  listSurplus,
  measureRecord,
  type RemovedService,
  recordBytesMax,
} from '../../model/volumes/removed.ts';
import { describeRemoved, listOfStack } from '../../volumes/checks/removed.ts';
import { listLeftVolumes } from '../../volumes/kept.ts';
import type { Transaction } from '../store/port.ts';

/**
 * Records a service that is being removed, if it or another of its stack and image has data. Say
 * that `web` and `worker` share an image, only `worker` has a volume, and after `stack rm` only
 * `web` comes back. Without its own record, it would be refused as a renamed `worker` that has lost
 * its volume.
 */
export function rememberService(tx: Transaction, service: Service): void {
  const { spec } = service;
  if (originOf(spec.Labels) !== undefined) return;
  const records = listRemoved(tx.cluster());
  const hasKinWithData = (): boolean =>
    stackLabel in spec.Labels &&
    (listOfStack(records, spec).some((one) => hasSameImage(one.spec, spec)) ||
      listKinKeys(spec).some((key) => [...tx.servicesBy('data', key)].length > 0));
  const record = mayHaveData(service) || hasKinWithData() ? describeRemoved(tx, service, tx.now) : undefined;
  if (record === undefined || measureRecord(record) > recordBytesMax) return;
  const next = [...records.filter((one) => formatRemovedKey(one.spec) !== formatRemovedKey(spec)), record];
  putRecords(tx, next, listSurplus(next));
}

function mayHaveData(service: Service): boolean {
  return expectsData(service.spec) || keepsVolumes(service) || service.keptVolumes !== undefined;
}

/** Ends these records, since their services have a successor. */
export function forgetServices(tx: Transaction, ended: readonly RemovedService[]): void {
  if (ended.length > 0) putRecords(tx, listRemoved(tx.cluster()), ended);
}

/**
 * Takes a deleted volume from the records. Those of a stack end with the last of their data, as
 * after `stack rm --volumes`. Call it while a kept volume is still stored.
 */
export function forgetMountsOf(tx: Transaction, volume: string): void {
  const owner = tx.get('volume', volume)?.keptFor?.service;
  const before = listRemoved(tx.cluster());
  const records = before.map((one) => omitVolume(one, volume));
  const touched = records.filter((one, at) => one !== before[at] || one.spec.Name === owner);
  const holdsData = ({ spec }: RemovedService): boolean =>
    hasData({ spec }) || listLeftVolumes(tx, spec).some(({ name }) => name !== volume);
  const ended = touched.flatMap((one) => {
    const group = stackLabel in one.spec.Labels ? listOfStack(records, one.spec) : [one];
    return group.some(holdsData) ? [] : group;
  });
  putRecords(tx, records, ended);
}

function omitVolume(record: RemovedService, volume: string): RemovedService {
  const { ContainerSpec: container } = record.spec.TaskTemplate;
  const { Mounts: before = [] } = container;
  const Mounts = before.filter(({ Type, Source }) => Type !== 'volume' || Source !== volume);
  if (Mounts.length === before.length) return record;
  return { ...record, spec: { ...record.spec, TaskTemplate: { ContainerSpec: { ...container, Mounts } } } };
}

/** Stores `all` but `ended` in place of the present records. */
function putRecords(tx: Transaction, all: readonly RemovedService[], ended: readonly RemovedService[]): void {
  const cluster = tx.cluster();
  const [before, records] = [listRemoved(cluster), all.filter((one) => !ended.includes(one))];
  const isSame = before.length === records.length && before.every((one, at) => one === records[at]);
  if (cluster === undefined || isSame) return;
  const rest = { ...cluster };
  for (const { spec } of before) Reflect.deleteProperty(rest, formatRemovedKey(spec));
  const fields = Object.fromEntries(records.map((one) => [formatRemovedKey(one.spec), one]));
  tx.update('cluster', { ...rest, ...fields });
}
