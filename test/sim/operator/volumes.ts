/** The operator's commands on volumes. Each tells the model of the files what it gives up. */
import { explainFailedAdoption } from '../../../src/api/volumes/archive.ts';
import { listPrunableCopies } from '../../../src/api/volumes/handlers.ts';
import { sleep } from '../../../src/lib/clock.ts';
import { ClusterError } from '../../../src/lib/errors.ts';
import type { ManagerBackend } from '../../../src/model/messages/control.ts';
import type { Task } from '../../../src/model/objects.ts';
import { isJobSpec } from '../../../src/model/services/job.ts';
import { readVolumeList } from '../../../src/model/volumes/volume.ts';
import { mountsOf } from '../files.ts';
import { checkFailure } from '../violations.ts';
import type { Terminal } from './terminal.ts';

export async function moveVolume(terminal: Terminal, name: string): Promise<void> {
  const node = terminal.anyHost();
  await terminal.call(`move ${name} to ${node}`, 'volume.move', { name, node, dryRun: false });
}

/** Deletes a copy that the cluster calls old or partial, which gives nothing up. */
export async function prune(terminal: Terminal): Promise<void> {
  await terminal.run('prune', async (backend) => {
    const list = readVolumeList(await backend.call('volume.list', { withSizes: false }));
    for (const { shown, which } of terminal.world.files.volumes.flatMap((name) => listPrunableCopies(list, name))) {
      terminal.world.trace(`operator: prune ${shown}`);
      await backend.call('volume.remove', { ...which, force: false });
    }
  });
}

/** The steps of the API's route, with a text for the archive. */
export async function importVolume(terminal: Terminal, name: string): Promise<void> {
  const { files, agents, clock, network } = terminal.world;
  const host = (terminal.oneIn(2) ? files.hostsWith(name)?.[0] : undefined) ?? terminal.pick(agents);
  const replaces = terminal.oneIn(2);
  const manager = terminal.world.leader();
  if (host === undefined || manager === undefined) return;
  const node = host.name;
  let hasReplaced = false;
  const holdId = `import at ${clock.monotonic()}`;
  const steps = async (backend: ManagerBackend) => {
    await backend.call('volume.hold', { id: holdId, name, node });
    await send(backend).catch(async (error: unknown) => {
      await backend.call('volume.release', { id: holdId }).catch(() => {});
      throw error;
    });
  };
  const send = async (backend: ManagerBackend) => {
    await sleep(clock, terminal.between(1, 500));
    if (!manager.alive || host.clock?.frozen !== false || !network.reaches(manager.name, node))
      throw new ClusterError('deadline', `${node} does not answer`);
    const text = `the archive of ${clock.monotonic()}`;
    const hadFiles = host.volumes.disk.contents.has(name);
    host.volumes.disk.import(name, text, replaces);
    hasReplaced = hadFiles;
    const consent = files.giveUp(name, { text });
    const isReported = () => backend.view.get('node', node)?.volumes?.some((copy) => copy.name === name);
    for (let checks = 0; checks < 30 && !isReported(); checks++) await sleep(clock, 100);
    await backend.call('volume.adopt', { name, node, holdId }).catch((error: unknown) => {
      throw explainFailedAdoption(node, error);
    });
    consent.replaced();
  };
  await terminal.about([name], async () => {
    const { outcome, said } = await terminal.attempt(`${replaces ? 'replace' : 'import'} ${name} on ${node}`, steps);
    if (outcome === 'refused' && hasReplaced) checkFailure(terminal.world, { volume: name, host: node, said });
    return outcome;
  });
}

export async function removeVolume(terminal: Terminal, name: string): Promise<void> {
  const { files } = terminal.world;
  const node = terminal.oneIn(2) ? terminal.pick(files.hostsWith(name) ?? [])?.name : undefined;
  const before = files.hostsWith(name) ?? [];
  const undo = before.filter((host) => host.name === (node ?? host.name)).map((host) => files.destroyed(name, host));
  const consent = files.giveUp(name, {});
  const request = { name, force: false, ...(node !== undefined && { node }) };
  const what = `delete ${name} on ${node ?? 'all nodes'}`;
  const { outcome, said } = await terminal.attempt(what, (backend) => backend.call('volume.remove', request));
  if (outcome !== 'refused') return;
  for (const found of undo) found();
  // One node may refuse while another deletes.
  const emptied = before.filter(({ volumes }) => !volumes.disk.contents.has(name));
  if (emptied.length === 0) consent.refused();
  for (const host of emptied) checkFailure(terminal.world, { volume: name, host: host.name, said });
}

/** Starts a task empty, or sends it to some node in the hope of a copy. */
export async function moveTask(terminal: Terminal): Promise<void> {
  const task = terminal.pick([...(terminal.view?.list('task') ?? [])].filter((one) => mountsOf(one).length > 0));
  if (task === undefined || wouldSplit(terminal, task)) return;
  const node = terminal.oneIn(2) ? terminal.anyHost() : undefined;
  const withoutData = node === undefined || terminal.oneIn(5);
  const substitute = node === undefined ? { text: '' } : { host: node, mayBeEmpty: withoutData };
  const consents = mountsOf(task).map(({ volume }) => terminal.world.files.giveUp(volume, substitute));
  const what = `send ${task.serviceName}.${task.slot} to ${node ?? 'any node'}${withoutData ? ' without data' : ''}`;
  const request = { task: task.id, withoutData, ...(node !== undefined && { node }) };
  const volumes = mountsOf(task).map(({ volume }) => volume);
  const outcome = await terminal.about(volumes, () => terminal.call(what, 'task.move', request));
  if (outcome === 'refused') for (const one of consents) one.refused();
}

/**
 * Other services rightly keep a folder that they can reach, or that only a job gives up. The name
 * then has two, which the model of the files cannot follow.
 */
function wouldSplit({ services, view, world }: Terminal, task: Task): boolean {
  const source = task.spec.ContainerSpec.Mounts?.[0]?.Source;
  const users = services.filter(({ spec }) => spec.TaskTemplate.ContainerSpec.Mounts?.[0]?.Source === source);
  const isDown = (volume: string) => {
    const hosts = world.files.hostsWith(volume) ?? [];
    return (
      hosts.length > 0 && hosts.every(({ name, alive }) => !alive && view?.get('node', name)?.status.state === 'down')
    );
  };
  const isJob = users.some(({ id, spec }) => id === task.serviceId && isJobSpec(spec));
  return users.length > 1 && (isJob || !mountsOf(task).every(({ volume }) => isDown(volume)));
}
