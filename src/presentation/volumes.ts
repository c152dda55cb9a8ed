/**
 * The words for a copy of a volume on a node. An undefined copy means that no node has the volume
 * yet.
 */

import { humanSize } from '../lib/text.ts';
import type { ApiVolumeOnNode } from '../model/messages/api-types.ts';

export function formatSize(copy: ApiVolumeOnNode | undefined): string {
  return copy === undefined || copy.Size < 0 ? 'N/A' : humanSize(copy.Size);
}

export function formatConsumers(copy: ApiVolumeOnNode | undefined): string {
  if (copy?.Mark) return `(${copy.Mark} copy)`;
  return copy?.NodeDown ? '(node is down)' : (copy?.UsedBy ?? []).join(', ');
}

/** Names the slots whose next task uses this copy. */
export function claimText(copy: ApiVolumeOnNode | undefined): string {
  if (copy?.Claim === undefined) return '';
  const { State, Slots, IsRemoved } = copy.Claim;
  const users = IsRemoved ? `${Slots.join(', ')} (removed)` : Slots.join(', ') || 'its next user';
  return `${users}${State === 'missing' ? ' (folder missing)' : ''}`;
}
