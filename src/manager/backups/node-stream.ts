import { abortable } from '../../lib/abortable.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { NodeStream } from '../../model/messages/node-stream.ts';
import type { BackupContext } from './context.ts';

/**
 * Runs `use` with a stream to the node. The stream is closed when `signal` aborts, and when the
 * node goes down, because a node that goes down may leave its connection open.
 */
export async function withNodeStream<T>(
  { store, openStream, signal }: BackupContext,
  nodeId: string,
  use: (stream: NodeStream) => Promise<T>,
): Promise<T> {
  const stream = await openStream(nodeId);
  const stop = () => stream.close(signal.reason);
  signal.addEventListener('abort', stop);
  const unsubscribe = store.subscribe(() => {
    if ((store.view.get('node', nodeId)?.status.state ?? 'down') === 'down')
      stream.close(new ClusterError('unavailable', 'the node has gone down'));
  });
  try {
    signal.throwIfAborted();
    return await abortable(use(stream), signal);
  } finally {
    unsubscribe();
    signal.removeEventListener('abort', stop);
    stream.close();
  }
}

export function makeStreamError(): ClusterError {
  return new ClusterError('unavailable', 'the connection to the node broke');
}
