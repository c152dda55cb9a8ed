/** The words for an image in a list. */
import type { ImageOnNode } from '../model/messages/image.ts';

export function originText({ kept, usedAt }: ImageOnNode): string {
  return kept?.origin ?? (usedAt === undefined ? 'imported' : 'pulled');
}

/**
 * Says how many of the managers hold the image. Returns an empty string if the managers do not keep
 * it.
 */
export function copiesText({ kept }: ImageOnNode): string {
  if (kept === undefined) return '';
  return kept.holders.length === 0 ? 'lost' : `${kept.holders.length}/${kept.managers}`;
}

/**
 * Shortens the digest in a text. The prefix `sha256:` stays, so that nobody takes the digest for a
 * commit.
 */
export function shortenDigest(text: string): string {
  return text.replace(/(sha256:[0-9a-f]{12})[0-9a-f]+/, '$1');
}
