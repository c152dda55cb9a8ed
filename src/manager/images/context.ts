import type { Clock } from '../../lib/clock.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import type { BlobStore } from '../../model/images/blob-store.ts';
import type { Control } from '../../model/messages/control.ts';
import type { NodeStream } from '../../model/messages/node-stream.ts';
import type { Node } from '../../model/objects.ts';
import type { Dialer } from '../../rpc/port.ts';
import type { Consensus } from '../consensus.ts';
import type { Store } from '../store/port.ts';

export interface ImagesOptions {
  readonly nodeId: string;
  readonly store: Store;
  readonly consensus: Pick<Consensus, 'members' | 'isLeader' | 'readBarrier'>;
  readonly blobs: BlobStore;
  /** Calls the leader's control API. */
  readonly call: Control['call'];
  /** Throws `unavailable` without a leader. */
  readonly assertFresh: () => void;
  readonly openStream: (nodeId: string) => Promise<NodeStream>;
  readonly dialer: Dialer;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/**
 * Lists the nodes of the Raft group. The store alone would also list the managers that were lost
 * before a recovery.
 */
export function managersOf({ consensus, store }: ImagesOptions): readonly Node[] {
  return consensus.members().flatMap(({ nodeId }) => store.view.get('node', nodeId) ?? []);
}
