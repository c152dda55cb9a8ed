import { abortable } from '../../lib/abortable.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { NodeStream } from '../../model/messages/node-stream.ts';
import type { Work } from './job.ts';

/** Ends the stream with the job, and when its node goes down, which may close no connection. */
export async function withNodeStream<T>(
  { store, openStream, signal }: Work,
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

export function brokenStream(): ClusterError {
  return new ClusterError('unavailable', 'the connection to the node broke');
}
