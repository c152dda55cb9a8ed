/** Follows the anonymous volumes of one container until it has written to them. */

import { posix } from 'node:path';
import type { AssignedTask } from '../../model/messages/assignment.ts';
import { listDataVolumes } from '../../model/volumes/anonymous-mounts.ts';
import type { AnonymousVolume } from '../../model/volumes/volume.ts';
import { targetOf } from '../storage/task-files.ts';
import type { ExecutorContext } from './context.ts';

type Context = Pick<ExecutorContext, 'images' | 'states' | 'volumes'>;

export class WrittenVolumes {
  readonly #context: Context;
  readonly #task: AssignedTask;
  /** The volumes that may hold data. Undefined: not read yet. */
  #volumes: readonly AnonymousVolume[] | undefined;

  constructor(context: Context, task: AssignedTask) {
    this.#context = context;
    this.#task = task;
  }

  /** See `Controller.findWrites`. */
  async find(isLast: boolean): Promise<readonly AnonymousVolume[]> {
    const found: AnonymousVolume[] = [];
    for (const volume of this.#volumes ?? (await this.#read())) {
      const mountPoints = listTargets(this.#task).map((path) => posix.relative(volume.target, path));
      const search = { mountPoints, isDatabase: volume.isDatabase === true };
      const writes = volume.isWritten ? {} : await this.#context.volumes.findWrites(volume.name, search, isLast);
      found.push({ ...volume, ...writes });
    }
    this.#volumes = found;
    return found;
  }

  /** Reads only what every release has recorded, so that their containers need no restart. */
  async #read(): Promise<readonly AnonymousVolume[]> {
    const { id, spec, serviceLabels: labels } = this.#task;
    const { anonymousVolumes = [], imageDigest } = (await this.#context.states.container(id)) ?? {};
    if (anonymousVolumes.length === 0) return [];
    const image = imageDigest === undefined ? undefined : await this.#context.images.readConfig(imageDigest);
    return listDataVolumes({ container: spec.ContainerSpec, labels, image }, anonymousVolumes);
  }
}

/** Lists the paths at which the container has a mount that may be a file. */
function listTargets({ spec }: AssignedTask): readonly string[] {
  const { Mounts = [], Secrets = [], Configs = [] } = spec.ContainerSpec;
  return [
    ...Mounts.map(({ Target }) => Target),
    ...Secrets.map(({ SecretName: name, File: file }) => targetOf({ kind: 'secret', name, file })),
    ...Configs.map(({ ConfigName: name, File: file }) => targetOf({ kind: 'config', name, file })),
    ...['/etc/hosts', '/etc/resolv.conf', '/etc/hostname'],
  ];
}
