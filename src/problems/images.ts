/** Problems of the images that were pushed to the cluster. Pure. */
import { pushedImagesMax } from '../model/images/image.ts';
import { makeLossyWay, makeWay } from '../model/problem-text.ts';
import type { ClusterView } from '../model/view.ts';
import type { Found } from './facts.ts';

const warnedImages = 1_500;

/**
 * Warns when the cluster nears its limit of pushed images. The newest images of each repository
 * never expire, so those of removed previews add up.
 */
export function* warnOfManyImages(view: ClusterView): Iterable<Found> {
  const count = view.count('image');
  if (count < warnedImages) return;
  const summary = `the cluster has ${count} pushed images, and refuses every new one at ${pushedImagesMax}`;
  const advice = 'remove those that you no longer need, such as the images of removed previews';
  const ways = [makeWay('to see them', 'tscluster image ls'), makeLossyWay(advice, 'tscluster image rm IMAGE')];
  yield {
    code: 'many-images',
    check: 'services',
    text: `${summary}: ${advice}`,
    remedy: ways.flatMap(({ steps }) => steps),
    outline: { summary, ways },
  };
}
