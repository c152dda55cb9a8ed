/** The words for a volume on a node. Undefined: no node has it yet. */

import { humanSize } from '../lib/text.ts';
import type { ApiVolumeOnNode } from '../model/messages/api-types.ts';

export function formatSize(copy: ApiVolumeOnNode | undefined): string {
  return copy === undefined || copy.Size < 0 ? 'N/A' : humanSize(copy.Size);
}

export function formatConsumers(copy: ApiVolumeOnNode | undefined): string {
  if (copy?.Mark) return `(${copy.Mark} copy)`;
  return copy?.NodeDown ? '(node is down)' : (copy?.UsedBy ?? []).join(', ');
}

/** The slots whose next task uses this folder. */
export function claimText(copy: ApiVolumeOnNode | undefined): string {
  if (copy?.Claim === undefined) return '';
  const { State, Slots } = copy.Claim;
  return `${Slots.join(', ') || 'its next user'}${State === 'missing' ? ' (folder missing)' : ''}`;
}
