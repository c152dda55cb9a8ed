/** A task's anonymous volumes. Only its node knows them all, because the image adds some. Pure. */
import type { Task } from '../model/objects.ts';
import type { Mount } from '../model/spec.ts';
import { isSamePath } from '../model/volumes/anonymous-mounts.ts';

/** Lists the mounts of the spec and of the image, with the names that anonymous volumes got. */
export function listAllMounts({ spec, status }: Task): readonly Mount[] {
  const mounts = [...(spec.ContainerSpec.Mounts ?? [])];
  for (const { name, target, isLeftOut } of status.container?.anonymousVolumes ?? []) {
    const at = mounts.findIndex(({ Target }) => isSamePath(Target, target));
    if (isLeftOut && at >= 0) mounts.splice(at, 1);
    else if (!isLeftOut)
      mounts[at < 0 ? mounts.length : at] = { Type: 'volume', Target: target, ...mounts[at], Source: name };
  }
  return mounts;
}
