/** Problems of the images that were pushed to the cluster. Pure. */
import { pushedImagesMax } from '../model/images/image.ts';
import type { ClusterView } from '../model/view.ts';
import type { Found } from './facts.ts';

const warnedImages = 1_500;

/** The newest images of each repository never expire, so those of removed previews add up. */
export function* warnOfManyImages(view: ClusterView): Iterable<Found> {
  const count = view.count('image');
  if (count < warnedImages) return;
  yield {
    code: 'many-images',
    check: 'services',
    text: `the cluster has ${count} pushed images, and refuses every new one at ${pushedImagesMax}: remove those that you no longer need, such as the images of removed previews`,
    remedy: [{ run: 'tscluster image ls' }, { run: 'tscluster image rm IMAGE' }],
  };
}
