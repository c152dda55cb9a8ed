/** How a spec says whether a local volume is one folder, or a folder on each node. Pure. */

import { ownLabels } from '../services/labels.ts';
import type { Labels, Mount } from '../spec.ts';
import { isDisposablePath } from './disposable.ts';
import { readKeptOrigin } from './kept.ts';
import { oneNodeLabel } from './volume.ts';

/** Whether a volume's labels say that each node is meant to have its own folder of it. */
export function deniesOneNode(labels: Labels | undefined): boolean {
  return labels?.[oneNodeLabel.name] === 'false';
}

/**
 * Reads whether the mount of a local volume asks for one folder. Undefined: nothing says so. The
 * service's label answers for each mount that has none, since Docker's client sends no labels of an
 * external volume. It leaves out caches and logs, which a global service may share.
 */
export function readOneNode(mount: Mount, serviceLabels: Labels): boolean | undefined {
  const labels = mount.VolumeOptions?.Labels ?? {};
  if (Object.hasOwn(labels, oneNodeLabel.name)) return oneNodeLabel.read(labels);
  const answer = ownLabels.oneNode.read(serviceLabels);
  return answer === undefined || isDisposablePath(mount.Target) || readKeptOrigin(mount) ? undefined : answer;
}
