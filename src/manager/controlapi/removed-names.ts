/**
 * The image names that have just left with their stack, so that an `image rm` after
 * `stack rm --volumes` does not fail its script. A mistyped name still does. Only this leader's
 * memory has them.
 */
import { pushedImagesMax } from '../../model/images/image.ts';
import type { ClusterView } from '../../model/view.ts';

const rememberedMs = 10 * 60_000;

/** For each store, the names with the time of their removal, oldest first. */
const removals = new WeakMap<ClusterView, readonly { readonly name: string; readonly at: number }[]>();

export function rememberRemovedNames(view: ClusterView, names: readonly string[], at: number): void {
  removals.set(view, [...(removals.get(view) ?? []), ...names.map((name) => ({ name, at }))].slice(-pushedImagesMax));
}

export function wasJustRemoved(view: ClusterView, name: string, now: number): boolean {
  return (removals.get(view) ?? []).some((one) => one.name === name && now - one.at < rememberedMs);
}
