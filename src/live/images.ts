/** The words for an image in a list. */
import type { ImageOnNode } from '../model/messages/image.ts';

export function originText({ kept, usedAt }: ImageOnNode): string {
  return kept?.origin ?? (usedAt === undefined ? 'imported' : 'pulled');
}

/** How many of the managers hold it. Empty: they do not keep it. */
export function copiesText({ kept }: ImageOnNode): string {
  if (kept === undefined) return '';
  return kept.holders.length === 0 ? 'lost' : `${kept.holders.length}/${kept.managers}`;
}
