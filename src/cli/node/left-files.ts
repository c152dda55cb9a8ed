/** Names the files that the tasks of a drained node have left in anonymous volumes. Pure. */
import { printable } from '../../lib/text.ts';
import type { ApiVolumeOwner } from '../../model/messages/api-types.ts';
import { parseSlot } from '../../tasks/name.ts';
import { formatCopyCommand, suggestVolumeName } from '../../volumes/checks/copy-advice.ts';

export interface LeftVolume {
  readonly name: string;
  readonly owner: ApiVolumeOwner | undefined;
}

/** Returns one warning for each replica and path, about the volume of its last task on the node. */
export function warnOfLeftFiles(onNode: readonly LeftVolume[]): readonly string[] {
  const left = onNode.flatMap(({ name, owner }) => (owner?.HasData ? { name, ...owner } : []));
  const newestFirst = left.toSorted((one, other) => Date.parse(other.CreatedAt) - Date.parse(one.CreatedAt));
  return [...Map.groupBy(newestFirst, ({ Task, Target }) => `${Task} ${Target}`).values()].flatMap((volumes) =>
    volumes.slice(0, 1).map(({ name, Task, Target }) => {
      const named = suggestVolumeName(parseSlot(Task).service, Target);
      return printable(
        `${Task} has left its files in ${Target} behind, in an anonymous volume that stays only while "service ps" lists that task. To keep them, run "${formatCopyCommand(name, named)}", and mount that volume there`,
      );
    }),
  );
}
