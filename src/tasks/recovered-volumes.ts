/**
 * A recovered store may be older than the nodes' disks, and lack later moves. So what it
 * says of a copy counts only when the node has reported again. Pure.
 */
import type { Node } from '../model/objects.ts';
import { type KnownVolume, knownVolumesMax } from '../model/volume.ts';

/** Only the store has this mark: the node has no such files any more. */
const goneMark = { state: 'old', moveId: 'gone' } as const;

export function isGone(copy: KnownVolume | undefined): boolean {
  return copy?.mark?.moveId === goneMark.moveId;
}

/** The node as a recovery leaves it. */
export function unconfirmed(node: Node): Node {
  const volumes = node.volumes?.map((copy) => (isGone(copy) ? copy : { ...copy, isUnconfirmed: true as const }));
  return volumes === undefined ? node : { ...node, volumes };
}

/** A copy that has vanished stays on record as an old one, so that no task starts empty. */
export function afterReport(known: readonly KnownVolume[], reported: readonly KnownVolume[]): readonly KnownVolume[] {
  const names = new Set(reported.map(({ name }) => name));
  const gone = known
    .filter((copy) => !names.has(copy.name) && (isGone(copy) || (copy.isUnconfirmed && copy.mark?.state !== 'partial')))
    .map(({ isUnconfirmed: _, ...copy }) => ({ ...copy, mark: goneMark }));
  return [...reported, ...gone].slice(0, knownVolumesMax);
}
