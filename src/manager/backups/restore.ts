/** Brings volumes and pushed images back from the repository. */

import { channels } from '../../lib/byte-stream.ts';
import { sleep } from '../../lib/clock.ts';
import { ClusterError, isKind, messageOf } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import { humanSize, plural } from '../../lib/text.ts';
import { isJobSpec } from '../../model/job.ts';
import type { BackupRequest } from '../../model/messages/backups.ts';
import type { Node, Service } from '../../model/objects.ts';
import { isStopped, started, stopped } from '../../model/stopped.ts';
import type { ClusterView } from '../../model/view.ts';
import { ownersOfSaved } from '../../scheduler/index.ts';
import { ageText } from '../../tasks/backups.ts';
import type { Folder } from '../../tasks/claims.ts';
import { copyOn, refuseMoving } from '../../tasks/moves.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { definitionOf } from '../../tasks/volumes.ts';
import { adoptRestored, changeBackupStatus } from '../store/backups.ts';
import type { Transaction } from '../store/port.ts';
import { type Run, runNamed, type SavedVolume } from './catalogue.ts';
import type { Work } from './job.ts';
import { brokenStream, withNodeStream } from './node-stream.ts';
import { chooseAll, chooseOne, liveFolderOf, missingVolumesOf, targetOf, tasksInTheWay } from './restore-plan.ts';

type Request = Extract<BackupRequest, { kind: 'restore' }>;

const pollMs = 200;
/** A restored leader calls its workers for half a minute, and more if there are many. */
const reportsLimitMs = 10 * 60_000;
const stopLimitMs = 15 * 60_000;
const listedLimitMs = 30_000;
/** The node of a run that has given way is busy until it has removed its local copy. */
const busy = { tries: 20, afterMs: 3_000 };

/**
 * `stopSaving` ends a run that is under way: it may be busy with the volume, or prune the backup.
 */
export async function restore(
  work: Work,
  request: Request,
  { runs: all, stopSaving }: { readonly runs: readonly Run[]; readonly stopSaving: () => Promise<void> },
): Promise<void> {
  const { store, clock, job, signal } = work;
  const { view } = store;
  const runs = request.at === undefined ? all : [runNamed(all, request.at)];
  if (typeof request.of === 'string') await restoreImages(work, runs);
  if (request.of === 'images') return;
  // A node that has outlived the managers may have later files than the backup.
  job.begin('waiting for the nodes of the backup to report, or to count as down');
  await until(work, reportsLimitMs, () => view.unreportedNodes().every(({ status }) => status.state === 'down'));
  const plan =
    request.of === 'all' ? chooseAll(view, runs, request.at) : chooseOne(view, runs, request.of.volume, request.node);
  job.lines.push(...plan.skipped);
  job.failures.push(...plan.failures);
  for (const saved of plan.volumes) {
    try {
      const node = targetOf(view, saved, request.node, clock.now());
      const live = liveFolderOf(view, saved);
      const backup = `backup ${saved.run.id} from ${ageText(saved.run.at, clock.now())}`;
      if (live !== undefined && request.force !== true) {
        const users = [...new Set(tasksInTheWay(view, saved, node).map(({ serviceName }) => serviceName))];
        const stops = users.length === 0 ? '' : ` stops ${listed(users)} meanwhile, and`;
        job.refusal = `node ${hostnameOf(live.node)} has the files of volume "${saved.volume}". A restore${stops} replaces them by the ${backup}. The present files stay as an old copy.${othersText(view, saved)}`;
        return;
      }
      await stopSaving();
      job.lines.push(`restoring ${saved.volume} on node ${hostnameOf(node)}: ${backup}, ${humanSize(saved.bytes)}`);
      await restoreVolume(work, saved, node, request.force === true);
    } catch (error) {
      signal.throwIfAborted();
      job.failures.push(`cannot restore ${saved.volume}: ${messageOf(error)}`);
    }
  }
  noteServices(work, plan.volumes);
}

/** A database with its log on a second volume does not survive files of two moments. */
function othersText(view: ClusterView, saved: SavedVolume): string {
  const others = new Set(ownersOfSaved(view, saved).flatMap(({ own }) => own.filter((name) => name !== saved.volume)));
  if (others.size === 0) return '';
  return ` Its tasks also use ${listed([...others])}: if those files belong together, stop the services, and restore each volume with --at ${saved.run.id}.`;
}

async function restoreImages({ images, repository, store, job, signal }: Work, runs: readonly Run[]): Promise<void> {
  // Other managers pass on what they hold.
  const isHeld = (id: string) =>
    store.view.get('image', id)?.holders.some((holder) => {
      const node = store.view.get('node', holder);
      return node?.status.state === 'ready' && node.isUnreported !== true;
    });
  if (images === undefined) return;
  const lost = async () => (await images.lacking()).filter((id) => isHeld(id) !== true);
  const before = await lost();
  if (before.length === 0) return;
  const part = runs.findLast((run) => run.images)?.images;
  if (part !== undefined) {
    job.begin('restoring the pushed images', part.bytes);
    await images.unpack(job.counted(repository.read(part.snapshot, signal)));
    job.lines.push(`restored ${plural(before.length - (await lost()).length, 'pushed image')}`);
  }
  const names = (await lost()).flatMap((id) => store.view.get('image', id)?.repository ?? []);
  if (names.length > 0) job.failures.push(`the backup lacks the image ${listed(names)}: push it again, or remove it`);
}

async function restoreVolume(work: Work, saved: SavedVolume, node: Node, force: boolean): Promise<void> {
  const { store, job } = work;
  const { view } = store;
  const { volume } = saved;
  const live = liveFolderOf(view, saved);
  const hadFiles = copyOn(node, volume) !== undefined;
  try {
    await store.transact((tx) => {
      if (!force) refuseReturned(saved, liveFolderOf(tx, saved));
      stopUsers(tx, saved, node);
    });
    job.begin(`waiting for the tasks of ${volume} to stop`);
    if (!(await until(work, stopLimitMs, () => tasksInTheWay(view, saved, node).length === 0)))
      throw new ClusterError('failed_precondition', 'its tasks have not stopped');
    await sendWhenFree(work, saved, node);
    await until(work, listedLimitMs, () => copyOn(view.get('node', node.id), volume) !== undefined);
    await store.transact((tx) => {
      refuseMoving(tx, volume);
      const target = tx.get('node', node.id);
      if (target === undefined) throw new ClusterError('failed_precondition', 'the node was removed meanwhile');
      const present = liveFolderOf(tx, saved);
      const left = `, or delete the restored copy with "tscluster volume rm --node ${hostnameOf(node)} ${volume}"`;
      if (!force && present?.node.id !== node.id) refuseReturned(saved, present, left);
      adoptRestored(tx, saved, target);
    });
  } finally {
    await store.transact(startStopped);
  }
  job.lines.push(`restored ${volume} on node ${hostnameOf(node)}`);
  if (hadFiles)
    job.lines.push(`the files that it had on node ${hostnameOf(node)} stay as an old copy: see "tscluster volume ls"`);
  if (live === undefined || live.node.id === node.id) return;
  const host = hostnameOf(live.node);
  job.lines.push(`its earlier files stay on node ${host}, until "tscluster volume rm --node ${host} ${volume}"`);
}

/** A host that returns during the restore has later files than the backup. */
function refuseReturned({ volume }: SavedVolume, live: Folder | undefined, advice = ''): void {
  if (live === undefined) return;
  throw new ClusterError(
    'failed_precondition',
    `node ${hostnameOf(live.node)} has the volume by now, and its files stay in use: replace them with "tscluster volume restore --force ${volume}"${advice}`,
  );
}

function stopUsers(tx: Transaction, saved: SavedVolume, node: Node): void {
  refuseMoving(tx, saved.volume);
  const ids = new Set(tasksInTheWay(tx, saved, node).map(({ serviceId }) => serviceId));
  const services = [...ids].flatMap((id): Service | [] => tx.get('service', id) ?? []).filter((one) => !isStopped(one));
  for (const service of services) tx.update('service', stopped(service));
  // An earlier leader's restore may have left some.
  const stoppedServices = [...(tx.cluster()?.backups?.stoppedServices ?? []), ...services.map(({ id }) => id)];
  if (services.length > 0) changeBackupStatus(tx, (status) => ({ ...status, stoppedServices }));
}

/** Starts the services that a restore has stopped. */
export function startStopped(tx: Transaction): void {
  const ids = tx.cluster()?.backups?.stoppedServices;
  if (ids === undefined) return;
  for (const service of ids.flatMap((id) => tx.get('service', id) ?? []))
    if (isStopped(service)) tx.update('service', started(service));
  changeBackupStatus(tx, ({ stoppedServices: _, ...status }) => status);
}

async function sendWhenFree(work: Work, saved: SavedVolume, node: Node): Promise<void> {
  for (let tries = 1; ; tries++) {
    await work.confirmLead();
    try {
      return await send(work, saved, node);
    } catch (error) {
      if (!isKind(error, 'conflict') || tries === busy.tries) throw error;
    }
    await sleep(work.clock, busy.afterMs, work.signal);
  }
}

/** The node takes the files only after the empty bytes, which follow restic's success. */
function send(work: Work, { volume: name, snapshot, bytes: totalBytes }: SavedVolume, node: Node): Promise<void> {
  const { store, repository, job } = work;
  job.begin(`restoring ${name}`, totalBytes);
  return withNodeStream(work, node.id, async (stream) => {
    const labels = definitionOf(store.view, name)?.labels ?? {};
    stream.send({ kind: 'importVolume', name, labels, replaces: true });
    const answer = stream.messages().next();
    const feed = async () => {
      for await (const bytes of job.counted(repository.read(snapshot, stream.ended)))
        if (bytes.length > 0) await stream.write(channels.input, bytes);
      await stream.write(channels.input, new Uint8Array());
    };
    feed().catch((error: unknown) => stream.close(error));
    if ((await answer).value?.kind !== 'exit') throw brokenStream();
  });
}

/** The command then waits for those that can start. */
function noteServices({ store: { view }, job }: Work, volumes: readonly SavedVolume[]): void {
  for (const user of volumes.flatMap((saved) => ownersOfSaved(view, saved))) {
    const service = view.serviceByName(user.spec.Name);
    const missing = service === undefined ? [] : missingVolumesOf(view, service);
    const warning = `${user.spec.Name} still waits for volume ${listed(missing)}: see "tscluster service ls"`;
    if (missing.length > 0 && !job.warnings.includes(warning)) job.warnings.push(warning);
    if (missing.length === 0 && service !== undefined && !isStopped(service) && !isJobSpec(service.spec))
      job.services.add(service.spec.Name);
  }
}

/** False: the time is over. */
async function until({ clock, signal }: Work, limitMs: number, isMet: () => boolean): Promise<boolean> {
  for (const end = clock.monotonic() + limitMs; !isMet(); await sleep(clock, pollMs, signal))
    if (clock.monotonic() >= end) return false;
  return true;
}
