/** The words for a volume on a node. Undefined: no node has it yet. */
import type { ApiVolumeOnNode } from '../model/messages/api-types.ts';
import { humanSize } from './figures.ts';

export function sizeText(copy: ApiVolumeOnNode | undefined): string {
  return copy === undefined || copy.Size < 0 ? 'N/A' : humanSize(copy.Size);
}

export function usersText(copy: ApiVolumeOnNode | undefined): string {
  return copy?.Mark ? `(${copy.Mark} copy)` : (copy?.UsedBy ?? []).join(', ');
}
