/** `service accept-first-start`. */

import { lookup } from '../../../model/lookup.ts';
import { listInterruptedUses, listUnacceptedStarts } from '../../../volumes/interrupted-starts.ts';
import { acceptInterruptedStarts } from '../../writes/interrupted-starts.ts';
import type { Handler } from '../context.ts';

/**
 * Accepts the interrupted first starts of a database. The service itself is not written, so no task
 * restarts, and no later write of its spec can undo this.
 */
export const acceptFirstStart: Handler<'service.acceptFirstStart'> = ({ store }, { id }) =>
  store.transact((tx) => {
    const service = lookup(tx, 'service', id);
    const used = listInterruptedUses(tx, service).map(({ start }) => start);
    const accepted = listUnacceptedStarts(tx).filter(
      (start) => start.serviceName === service.spec.Name || used.includes(start),
    );
    acceptInterruptedStarts(tx, accepted);
    return { count: accepted.length };
  });
