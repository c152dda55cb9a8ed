/** What a manager that lacks room says about the pushed images on its disk. Pure. */

import { shellArgument } from '../lib/text.ts';
import type { Way } from '../model/problem.ts';
import { makeLossyWay } from '../model/problem-text.ts';
import type { ClusterView } from '../model/view.ts';
import { danglingImages, usersByDigest } from './cluster-images.ts';

const namesMax = 10;

/** Returns the offer of `offerImageRemoval` as a sentence to append, or '' if there is no offer. */
export function describeUnneededImages(view: ClusterView, now: number): string {
  const way = offerImageRemoval(view, now);
  return way === undefined ? '' : `. ${way.text}: "${way.steps[0]?.run}"`;
}

/**
 * Offers to remove the oldest of the images that nobody needs. Only the user knows whether they can
 * be built again.
 */
export function offerImageRemoval(view: ClusterView, now: number): Way | undefined {
  if (view.count('image') === 0) return undefined;
  const users = usersByDigest(view);
  const tagged = [...view.list('image')].filter(({ id, names }) => names.length > 0 && !users.has(id));
  const all = [...tagged, ...danglingImages(view, now)]
    .sort((one, other) => one.pushedAt - other.pushedAt)
    .flatMap(({ id, names }) => (names.length > 0 ? names : id.slice(0, 'sha256:'.length + 12)));
  if (all.length === 0) return undefined;
  const more = all.length > namesMax ? ` (and ${all.length - namesMax} newer ones)` : '';
  const words = all.slice(0, namesMax).map((name) => shellArgument(name));
  const command = `tscluster image rm ${words.join(' ')}`;
  return makeLossyWay(`No service needs these pushed images${more}, but the cluster may have their only copy`, command);
}
