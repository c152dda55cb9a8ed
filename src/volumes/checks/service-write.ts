/** A write of a service, as the leader judges it before it stores anything. */

import type { Service } from '../../model/objects.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';

export interface ServiceWrite {
  /** The cluster before the write. In a deploy's plan, the earlier steps are done. */
  readonly view: ClusterView;
  readonly id: string;
  /** The spec that would be stored. */
  readonly spec: ServiceSpec;
  /** Undefined: the service is new, or starts after a stop. */
  readonly before: Service | undefined;
}

/**
 * Says why a write is refused and what to add to the spec, or returns undefined. It refuses only a
 * risk that the service did not have before, so that what runs already can still be changed.
 */
export type FindRefusal = (write: ServiceWrite) => string | undefined;
