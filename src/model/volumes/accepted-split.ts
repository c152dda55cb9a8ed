import type { Labels } from '../spec.ts';
import { oneNodeLabel } from './volume.ts';

/** Whether a volume's labels say that each node is meant to have its own folder of it. */
export function deniesOneNode(labels: Labels | undefined): boolean {
  return labels?.[oneNodeLabel.name] === 'false';
}
