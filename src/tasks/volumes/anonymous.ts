/** A task's anonymous volumes. Only its node knows them all, because the image adds some. Pure. */
import type { Task } from '../../model/objects.ts';
import type { Mount } from '../../model/spec.ts';
import { isTerminal } from '../../model/task-state.ts';

/** The mounts of the spec and of the image, with the names that anonymous volumes got. */
export function listAllMounts({ spec, status }: Task): readonly Mount[] {
  const mounts = [...(spec.ContainerSpec.Mounts ?? [])];
  for (const { name, target } of status.container?.anonymousVolumes ?? []) {
    const at = mounts.findIndex(({ Target }) => normaliseFolder(Target) === normaliseFolder(target));
    mounts[at < 0 ? mounts.length : at] = { Type: 'volume', Target: target, ...mounts[at], Source: name };
  }
  return mounts;
}

/** A warning for each anonymous volume of a live task that hides a part of a named one. */
export function listHiddenVolumes({ spec, status }: Task): readonly string[] {
  if (isTerminal(status.state)) return [];
  return (status.container?.anonymousVolumes ?? []).flatMap(({ target }) => {
    const [outer] = (spec.ContainerSpec.Mounts ?? [])
      .filter(({ Target }) => target.startsWith(normaliseFolder(Target)))
      .sort((one, other) => other.Target.length - one.Target.length);
    if (outer?.Type !== 'volume' || !outer.Source) return [];
    return `data in ${target} is lost with the task: an anonymous volume there hides that part of volume "${outer.Source}". Mount a named volume on ${target}`;
  });
}

/** The path with single slashes, and one at its end. */
function normaliseFolder(path: string): string {
  return `${path}/`.replace(/\/+/g, '/');
}
