/**
 * The columns of the table, in the order in which they run. Each checks that its command has had
 * its effect. `Files` checks all the time that every container sees the last write.
 */
import { expect } from 'vitest';
import { replicasOf } from '../../../src/model/defaults.ts';
import { hasSchedule } from '../../../src/model/services/job.ts';
import { unpack } from '../archives.ts';
import { mountsOf } from '../files.ts';
import type { Application } from './applications.ts';
import { type Container, endsByItself, type SmallCluster, spareNode, stack } from './cluster.ts';

type Command = (cluster: SmallCluster, application: Application) => Promise<unknown>;

export const commands: Readonly<Record<string, Command>> = {
  update: (cluster, application) => application.update(cluster).then(() => (cluster.release = 2)),
  rollback: (cluster, application) => application.rollBack(cluster).then(() => (cluster.release = 1)),
  restart,
  'scale down': (cluster) => scale(cluster, -1),
  'scale up': (cluster) => scale(cluster, 1),
  'export and import': exportAndImport,
  backup,
  restore,
  move: (cluster) => move(cluster, (from) => cluster.activeNodes.find((node) => node !== from)),
  drain,
  rebalance,
  // From here on the cluster has one node more.
  'move to a new node': async (cluster) => {
    await cluster.sh(`node update --availability active ${spareNode}`);
    await cluster.settle();
    await move(cluster, () => spareNode);
  },
  'drain with a new node': drain,
  'rebalance with a new node': rebalance,
  'restore on another node': restoreElsewhere,
  'run the scheduled jobs': runJobs,
  'a late release, and a bad one during another': releaseBadly,
};

const read = (archive: string) => unpack(Buffer.from(archive));
const listIds = (containers: readonly Container[]) => containers.map(({ id }) => id);

/** Lists the volumes of the first replicas. */
function listVolumes({ containers }: SmallCluster): readonly string[] {
  const mounts = containers.filter(({ slot }) => slot === 1).flatMap(mountsOf);
  return [...new Set(mounts.map(({ volume }) => volume))];
}

/** Leaves out those with `x-backup: false`. */
function listSavedVolumes(cluster: SmallCluster): readonly string[] {
  const unsaved = cluster.containers
    .flatMap(({ spec }) => spec.ContainerSpec.Mounts ?? [])
    .filter(({ VolumeOptions }) => VolumeOptions?.Labels?.['tscluster.backup'] === 'false')
    .map(({ Source }) => Source.replace('{{.Task.Slot}}', '1'));
  return listVolumes(cluster).filter((volume) => !unsaved.includes(volume));
}

async function restart(cluster: SmallCluster): Promise<void> {
  const before = listIds(cluster.containers);
  await cluster.sh(`stack restart ${stack}`);
  await cluster.settle();
  expect(listIds(cluster.containers).filter((id) => before.includes(id))).toEqual([]);
}

/** Scales by one replica, and back. A second replica of a database would rightly get other files. */
async function scale(cluster: SmallCluster, by: number): Promise<void> {
  const specs = cluster.services.map(({ spec }) => spec).filter((spec) => spec.Mode.Replicated && !endsByItself(spec));
  const several = specs.filter((spec) => replicasOf(spec) > 1);
  const chosen = several.length > 0 || by > 0 ? several : specs;
  if (chosen.length === 0) return;
  const scaleBy = (more: number) =>
    cluster.sh(`service scale -d ${chosen.map((spec) => `${spec.Name}=${replicasOf(spec) + more}`).join(' ')}`);
  await scaleBy(by);
  await cluster.settle().finally(() => scaleBy(0));
}

async function exportAndImport(cluster: SmallCluster): Promise<void> {
  const archives = new Map<string, string>();
  const before = listIds(cluster.containers);
  for (const volume of listVolumes(cluster)) archives.set(volume, await cluster.sh(`volume export ${volume}`));
  expect(listIds(cluster.containers)).toEqual(before);
  if (archives.size === 0) return;
  await cluster.sh(`stack stop ${stack}`);
  for (const [volume, archive] of archives) {
    expect(read(archive)).toMatchObject({ wasLatest: true, wasPaused: true });
    const consent = cluster.world.files.giveUp(volume, { text: read(archive).text });
    await cluster.sh(`volume import --replace ${volume}`, archive);
    consent.replaced();
  }
  cluster.reads.length = 0;
  await cluster.sh(`stack start ${stack}`);
  for (const [volume, archive] of archives) expectFirstRead(cluster, volume, read(archive).text);
}

async function backup(cluster: SmallCluster): Promise<void> {
  await runJobs(cluster);
  const before = listIds(cluster.containers);
  await cluster.sh('backups run');
  expect(listIds(cluster.containers)).toEqual(before);
}

/** The tasks without the volume run on. */
async function restore(cluster: SmallCluster): Promise<void> {
  for (const volume of listSavedVolumes(cluster)) {
    const others = cluster.containers.filter((one) => !mountsOf(one).some((mount) => mount.volume === volume));
    await restoreVolume(cluster, volume);
    expect(listIds(cluster.containers)).toEqual(expect.arrayContaining(listIds(others)));
  }
}

/** Restores on the emptiest other node. */
async function restoreElsewhere(cluster: SmallCluster): Promise<void> {
  const [volume] = listSavedVolumes(cluster);
  if (volume === undefined) return;
  const countOn = (node: string) => cluster.host(node).executor.running().length;
  const others = cluster.activeNodes.filter((node) => node !== cluster.at(volume));
  const [target] = others.sort((one, other) => countOn(one) - countOn(other));
  await cluster.sh('volume prune --force');
  await cluster.world.pass(500); // until the nodes have reported
  await restoreVolume(cluster, volume, `--node ${target}`);
  expect(cluster.at(volume)).toBe(target);
}

async function restoreVolume(cluster: SmallCluster, volume: string, flags = ''): Promise<void> {
  const end = cluster.world.restores.begin({ kind: 'restore', of: { volume }, force: true });
  cluster.reads.length = 0;
  const isOneOfSeveral = cluster.services.some(({ spec: { TaskTemplate } }) => {
    const names = (TaskTemplate.ContainerSpec.Mounts ?? []).flatMap((one) => (one.Type === 'volume' ? one.Source : []));
    return names.length > 1 && names.includes(volume);
  });
  const partial = isOneOfSeveral ? '--partial' : '';
  await cluster.sh(`volume restore --force ${partial} ${flags} ${volume}`).finally(() => end(undefined));
  expectFirstRead(cluster, volume, cluster.repository.archives(volume).at(-1).text);
  await cluster.settle();
}

function expectFirstRead({ reads }: SmallCluster, volume: string, text: string): void {
  expect(reads.find((one) => one.volume === volume)).toEqual({ volume, text });
}

async function move(cluster: SmallCluster, chooseTarget: (from: string) => string): Promise<void> {
  const [volume] = listVolumes(cluster);
  if (volume === undefined) return;
  const target = chooseTarget(cluster.at(volume));
  await cluster.sh(`volume move ${volume} ${target}`);
  await cluster.settle();
  expect(cluster.at(volume)).toBe(target);
}

/** Drains a node that has data, if there is one, and activates it again. */
async function drain(cluster: SmallCluster): Promise<void> {
  const [volume] = listVolumes(cluster).slice(-1);
  const node = volume === undefined ? cluster.containers.at(-1).host : cluster.at(volume);
  await cluster.sh(`node update --availability drain ${node}`);
  await cluster.settle().finally(() => cluster.sh(`node update --availability active ${node}`));
}

/** Afterwards the replicas that are free to move have a node each. */
async function rebalance(cluster: SmallCluster): Promise<void> {
  await cluster.sh('rebalance');
  await cluster.settle();
  const places = cluster.containers
    .filter((one) => mountsOf(one).length === 0 && !one.spec.Placement?.Constraints?.length)
    .map(({ serviceName, host }) => `${serviceName} on ${host}`);
  expect(places).toEqual([...new Set(places)]);
}

async function runJobs(cluster: SmallCluster): Promise<void> {
  for (const { spec } of cluster.services) if (hasSchedule(spec.Labels)) await cluster.sh(`service run ${spec.Name}`);
}

/** Gives the service of a shape a route. Only one with volumes has to be told where to go back. */
async function releaseBadly(cluster: SmallCluster): Promise<void> {
  const name = ['web', 'member'].find((one) => cluster.view.serviceByName(one) !== undefined);
  if (name === undefined) return;
  const update = (flags: string) => cluster.sh(`service update --no-resolve-image ${flags} ${name}`);
  const listImages = () =>
    cluster.containers.filter((one) => one.serviceName === name).map(({ spec }) => spec.ContainerSpec.Image);
  await update('-d --label-add tscluster.routes=a.test:80,tls=off --update-failure-action rollback');
  await cluster.world.pass(1_000);
  await update('--image late:1');
  const { revision } = cluster.view.serviceByName(name);
  await update('-d --image deaf:1 --update-monitor 3s --update-progress-deadline 15s');
  await cluster.until('it runs', () => listImages().includes('deaf:1'));
  await expect(update('--image crashing:1')).rejects.toThrow('rolled back');
  if (name === 'member') await cluster.sh(`service rollback --to ${revision} ${name}`);
  await cluster.settle();
  expect(listImages()).toEqual(['late:1', 'late:1']);
}
