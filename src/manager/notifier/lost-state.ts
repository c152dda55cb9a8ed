/**
 * The one message of a manager that gives up its state. The loss is not in the cluster's list of
 * problems: the new leader knows nothing of it, and may have neither the receiver nor this version.
 */

import { Backoff } from '../../lib/backoff.ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import type { Log } from '../../lib/log.ts';
import { getReceiverUrl } from '../../model/cluster/notify.ts';
import type { ClusterView } from '../../model/view.ts';
import { getHostname } from '../../tasks/name.ts';
import type { Internet } from '../internet.ts';
import { send } from './send.ts';
import { sign } from './text.ts';

export interface LostState {
  /** The state that the manager gives up. */
  readonly view: ClusterView;
  readonly nodeId: string;
  /** The backup file with that state. Undefined: the file could not be written. */
  readonly file: string | undefined;
}

export interface LostStatePorts {
  readonly internet?: Internet | undefined;
  readonly clock: Clock;
  readonly log: Log;
  readonly ended: AbortSignal;
}

/** The last try comes after about twenty minutes. */
const retry = { firstMs: 10_000, maxMs: 5 * 60_000, triesMax: 9 };

/** Sends the message, with retries. The promise never rejects. */
export async function notifyOfLostState(
  { view, nodeId, file }: LostState,
  { internet, clock, log, ended }: LostStatePorts,
): Promise<void> {
  const url = getReceiverUrl(view, 'notify');
  if (url === undefined || internet === undefined) return;
  const consequence =
    file === undefined ? 'It could not save that state: see its log' : `It has kept that state in ${file}`;
  const text = sign(
    getHostname(view, nodeId),
    `the cluster was restored or recovered without this manager, which has given up its own state. Changes that only it knew are undone. ${consequence}`,
  );
  const backoff = new Backoff(retry);
  while (!ended.aborted) {
    const failure = await send(internet, clock, url, text);
    if (failure === undefined) return;
    log.warn('a notification was not delivered', { receiver: 'notify', reason: failure.reason });
    if (backoff.failures + 1 === retry.triesMax) return;
    await sleep(clock, backoff.nextMs(), ended).catch(() => {});
  }
}
