/**
 * The files that the only replica of a service has in a bind or an anonymous volume. Its container
 * writes there as it starts. The model knows the users' commands and the containers, and nothing of
 * what the product records. It checks that no later container of the service starts on an empty
 * folder or a new volume, unless a command gave the files up. `Files` follows such a volume's writes.
 *
 * A first write counts once its host has heard the leader for a while, since no manager can know of
 * it sooner. A recovery sets that knowledge back. A host that hears no manager may still start a
 * task that it got before then, and that the leader has replaced.
 */

import type { AssignedTask } from '../../src/model/messages/assignment.ts';
import { isOneOff } from '../../src/model/services/one-off.ts';
import { isWanted } from '../../src/tasks/task.ts';
import type { MemoryVolumes } from '../../src/worker/executor/memory-volumes.ts';
import type { AgentHost } from './agent-host.ts';
import { anonymousFolder } from './files.ts';
import type { World } from './world.ts';

/** The model follows the binds below these paths. Every host has the same files below the second. */
export const [localRoot, sharedRoot] = ['/srv/own', '/mnt/share'];
/** A node looks within two seconds, and its report may meet a slow link and a slow disk. */
const reportMs = 6_000;
/** A command that has had no effect after this long will have none. */
const consentMs = 20_000;

interface Writer {
  readonly task: AssignedTask;
  readonly host: AgentHost;
  readonly startedAt: number;
  /** Absent: the files are in a bind. */
  readonly volume?: string;
}

export class Folders {
  readonly #world: World;
  /** The paths with files, by disk. */
  readonly #local = new WeakMap<MemoryVolumes, Set<string>>();
  readonly #shared = new Set<string>();
  readonly #writers = new Set<Writer>();
  /** By service: when the cluster last had the time to learn of its files. */
  readonly #knownAt = new Map<string, number>();
  /** By service: when it first had that time. */
  readonly #knownSince = new Map<string, number>();
  readonly #lastHosts = new Map<string, string>();
  /** By service: the anonymous volume that the cluster last had the time to learn of. */
  readonly #knownVolumes = new Map<string, string>();
  /** By service: until when a command may let it start without its files. */
  readonly #consentEnds = new Map<string, number>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Returns the set in which the disk records whether this path has files. */
  at(disk: MemoryVolumes, path: string): Set<string> {
    if (path.startsWith(sharedRoot)) return this.#shared;
    if (!this.#local.has(disk)) this.#local.set(disk, new Set());
    return this.#local.get(disk);
  }

  /** A path below which nothing is recorded stands for any files. */
  hasFiles(disk: MemoryVolumes, path: string, folder = ''): boolean {
    const paths = this.at(disk, path);
    const isDetailed = folder !== '' && paths.values().some((one) => one.startsWith(`${path}/`));
    return paths.has(isDetailed ? `${path}/${folder}` : path);
  }

  /** Lists the living hosts that have the service's files. */
  hostsWith(service: string): readonly AgentHost[] {
    const paths = [localRoot, sharedRoot].map((root) => `${root}/${service}`);
    return this.#world.agents.filter(({ volumes }) => paths.some((path) => this.hasFiles(volumes.disk, path)));
  }

  /** Whether the host on which the service last ran has died with its files. */
  isLost(service: string): boolean {
    return !this.hostsWith(service).some(({ name }) => name === this.#lastHosts.get(service));
  }

  /** Call before the command is sent. The result undoes it. */
  giveUp(service: string): () => void {
    const before = this.#consentEnds.get(service) ?? -1;
    this.#consentEnds.set(service, this.#now + consentMs);
    return () => void this.#consentEnds.set(service, before);
  }

  started(task: AssignedTask, host: AgentHost, ended: AbortSignal): void {
    const path = findFolder(task);
    const volume = isOneOff(task.serviceLabels) ? undefined : host.volumes.disk.findAt(task, anonymousFolder);
    if (path !== undefined) this.#useFolder(task, host, path);
    else if (volume !== undefined) this.#checkVolume(task, host, volume);
    else return;
    const writer = { task, host, volume, startedAt: this.#now };
    this.#writers.add(writer);
    ended.addEventListener('abort', () => this.#writers.delete(writer));
  }

  #useFolder(task: AssignedTask, host: AgentHost, path: string): void {
    const hasFiles = this.hasFiles(host.volumes.disk, path);
    this.#world.trace(`${nameOf(task, host)} starts on ${path}: ${hasFiles ? 'files' : 'nothing'}`);
    const isOutdated = this.#isOutdated(task, host);
    if (!hasFiles && this.#isKnown(task.serviceName) && !isOutdated)
      this.#world.violate({ invariant: 'empties', text: `${nameOf(task, host)} in ${path}` });
    this.at(host.volumes.disk, path).add(path);
    if (!isOutdated) this.#lastHosts.set(task.serviceName, host.name);
  }

  #checkVolume(task: AssignedTask, host: AgentHost, own: string): void {
    const known = this.#knownVolumes.get(task.serviceName);
    if (known === undefined || own === known || !this.#isKnown(task.serviceName)) return;
    if (!this.#world.files.isGivenUp(known) && !this.#isOutdated(task, host))
      this.#world.violate({ invariant: 'empties', text: `${nameOf(task, host)} gets "${own}" instead of "${known}"` });
  }

  /** Whether the leader has replaced the task, whose host got it before the files were known. */
  #isOutdated(task: AssignedTask, host: AgentHost): boolean {
    const stored = this.#world.leader()?.process?.store.view.get('task', task.id);
    const knownSince = this.#knownSince.get(task.serviceName) ?? -1;
    return (stored === undefined || !isWanted(stored)) && this.#world.files.isUnheardSince(task, host, knownSince);
  }

  /** After every step. */
  step(): void {
    for (const { task, host, volume, startedAt } of this.#writers) {
      const heardMs = Math.min(this.#world.contacts.getHeardMs(host.name), this.#now - startedAt);
      const stored = heardMs < reportMs ? undefined : this.#world.leader()?.process?.store.view.get('task', task.id);
      if (stored === undefined || !isWanted(stored) || stored.leave !== undefined) continue;
      const isNew = !this.#isKnown(task.serviceName) || volume !== this.#knownVolumes.get(task.serviceName);
      if (isNew) this.#knownSince.set(task.serviceName, this.#now);
      this.#knownAt.set(task.serviceName, this.#now);
      if (volume === undefined) continue;
      this.#knownVolumes.set(task.serviceName, volume);
      this.#world.files.expectKept(volume);
    }
  }

  #isKnown(service: string): boolean {
    const forgottenAt = Math.max(
      this.#consentEnds.get(service) ?? -1,
      this.#now - this.#world.msSinceRecovery + reportMs,
    );
    return (this.#knownAt.get(service) ?? -1) > forgottenAt;
  }

  get #now(): number {
    return this.#world.clock.monotonic();
  }
}

/** Finds the path that the task binds for its service's files. */
function findFolder({ spec, serviceName, serviceLabels }: AssignedTask): string | undefined {
  if (isOneOff(serviceLabels)) return undefined;
  const sources = (spec.ContainerSpec.Mounts ?? []).map(
    ({ Source = '', VolumeOptions }) => VolumeOptions?.DriverConfig?.Options?.['device'] ?? Source,
  );
  const source = sources.find((one) => [localRoot, sharedRoot].some((root) => one.startsWith(`${root}/`)));
  return source?.replace('{{.Service.Name}}', serviceName);
}

function nameOf({ serviceName, slot, id }: AssignedTask, host: AgentHost): string {
  return `${serviceName}.${slot} (${id.slice(0, 6)} on ${host.name})`;
}
