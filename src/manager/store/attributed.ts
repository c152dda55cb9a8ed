import type { Store } from './port.ts';

/** Wraps the store so that its writes name `by` as their cause. */
export function attributed(store: Store, by: string): Store {
  const own = { by };
  return {
    view: store.view,
    transact: (build, origin = own) => store.transact(build, origin),
    batch: (items, build, origin = own) => store.batch(items, build, origin),
    subscribe: (handle) => store.subscribe(handle),
    snapshot: () => store.snapshot(),
  };
}
