/**
 * Up to 0.9.0, new code that had to wait was written into the spec at once, and its tasks were held
 * back (`records.ts`). This gives such a service the spec that runs, and makes the held one a
 * waiting write.
 */

import { defined } from '../../../lib/defined.ts';
import { lookup } from '../../../model/lookup.ts';
import type { Revision, Service } from '../../../model/objects.ts';
import { findPoint } from '../../../model/releases/deploys.ts';
import { currentRevision, findBuild } from '../../../model/releases/revisions.ts';
import { isSameRelease } from '../../../model/releases/update.ts';
import { withVersions } from '../../../model/services/file-versions.ts';
import type { AwaitedChange, NextSpec, NumberedStep } from '../../../model/services/service.ts';
import type { ClusterView } from '../../../model/view.ts';
import { runsOnce } from '../../../releases/change.ts';
import { revisedAt } from '../../../releases/migration.ts';
import { noteChange } from '../../../releases/next.ts';
import { listRotated } from '../../../releases/rotation.ts';
import type { Store, Transaction } from '../../store/port.ts';
import { collectHeldCode, type HeldCode } from './find.ts';
import { settleIgnored } from './provisional.ts';
import { findStackHistory, omitHold } from './records.ts';
import { dropUnmigrated, rewindService } from './rewind.ts';

const waitingPoint = { isChanged: true, isWaiting: true } as const;

export async function convertHolds(store: Store): Promise<void> {
  const { view } = store;
  await store.batch(
    [...view.list('service')].filter(({ next }) => next !== undefined),
    settleIgnored,
  );
  const held = await store.transact((tx) => collectHeldCode(tx, tx.now));
  // Dependants come first: if this leader falls midway, each hold that is left still has its cause.
  await store.batch([...held.values()].reverse(), (tx, one) => convertService(tx, one, held));
  await store.batch(
    [...view.list('service')].filter(({ deployPoints }) => deployPoints !== undefined),
    dropUnmigrated,
  );
  const ended = [...view.list('service')].filter((service) => 'hold' in service);
  await store.batch(ended, (tx, { id }) => tx.update('service', omitHold(lookup(tx, 'service', id))));
}

function convertService(tx: Transaction, code: HeldCode, held: ReadonlyMap<string, HeldCode>): void {
  const { runs, failure } = code;
  const service = omitHold(lookup(tx, 'service', code.service.id));
  const revision = currentRevision(service);
  const step = findStep(tx, service, runs);
  const write = runs && describeWrite(tx, service, runs);
  const commit = findBuild(service, revision)?.commit;
  const next: NextSpec = {
    ...write,
    ...defined({ askedMode: write?.spec && revision.scaling?.from }),
    records: defined({ by: revision.by, step, ...(write?.spec && { commit, registryAuth: service.registryAuth }) }),
    at: Math.max(revisedAt(service), step === undefined ? 0 : (service.deployed?.At ?? 0)),
    after: code.awaited.map((name) => describeAwaited(tx, lookup(tx, 'service', name), held.get(name))),
    ...(failure && {
      failure: {
        text: `service ${failure.dependency} comes first, but ${failure.why}`,
        at: tx.now,
        dependency: failure.dependency,
      },
    }),
  };
  if (runs === undefined) tx.update('service', service);
  else rewindService(tx, noteWaitingStep(service, runs, step), runs);
  tx.update('service', { ...lookup(tx, 'service', service.id), next });
}

/** Describes a dependency as it will be after its own conversion. */
function describeAwaited(view: ClusterView, dependency: Service, held: HeldCode | undefined): AwaitedChange {
  const step = held && findStep(view, dependency, held.runs);
  return { ...noteChange(dependency), ...defined({ revision: held?.runs?.number, deploy: step?.Number }) };
}

/** Describes what is held: one rotation, which the same command can try again, or else a spec. */
function describeWrite(view: ClusterView, service: Service, runs: Revision): Pick<NextSpec, 'spec' | 'rotation'> {
  const [rotation] = listRotated(service, runs);
  const isRotation = rotation !== undefined && isSameRelease(withVersions(runs.spec, [rotation]), service.spec);
  return isRotation && !runsOnce(view, service) ? { rotation } : { spec: service.spec };
}

/**
 * Finds the step of the deploy that has asked for the held code. A later deploy that has found the
 * code in the spec has asked for it too, without a write.
 */
function findStep(view: ClusterView, service: Service, runs: Revision | undefined): NumberedStep | undefined {
  if (service.deployed === undefined) return undefined;
  const { At: _, After, Before: __, ...step } = service.deployed;
  if (runs !== undefined && After.Revision <= runs.number) return undefined;
  const { present = 0 } = findStackHistory(view, service.spec) ?? {};
  return { ...step, Number: Math.max(step.Number, present) };
}

/** Returns the service with the records that a deploy's step leaves when its write has to wait. */
function noteWaitingStep(service: Service, runs: Revision, step: NumberedStep | undefined): Service {
  const { deployed, deployPoints } = service;
  if (deployed === undefined || step === undefined) return service;
  const Before = deployed.Before && { ...deployed.Before, Revision: Math.min(deployed.Before.Revision, runs.number) };
  const present = findPoint(service, step.Number);
  const points = present && [...(deployPoints ?? []).filter(({ deploy }) => deploy < step.Number), present];
  return {
    ...service,
    deployed: { ...deployed, ...step, ...defined({ Before }) },
    ...defined({
      deployPoints: points?.map((one) => (one.revision > runs.number ? { ...one, ...waitingPoint } : one)),
    }),
  };
}
