/** `POST /n2/stop`: what `tscluster dev stop n2` asks of the process that runs the cluster. */
import { createServer, type Server } from 'node:http';
import { messageOf } from '../lib/errors.ts';
import { SerialQueue } from '../lib/serial-queue.ts';
import type { DevCluster } from './cluster.ts';

export const devActions = ['stop', 'start', 'cut', 'heal'] as const;

/**
 * Creates the server for these requests. They wait until the cluster is formed, and run one after
 * the other.
 */
export function controlServer(forming: Promise<DevCluster>): Server {
  const requests = new SerialQueue();
  return createServer(async (request, response) => {
    const [, node = '', action] = (request.url ?? '').split('/');
    const work = requests.run(async () => {
      const cluster = await forming;
      const known = devActions.find((name) => name === action);
      if (known === undefined) throw new Error(`there is no action ${JSON.stringify(action)}`);
      await cluster[known](decodeURIComponent(node));
    });
    const message = await work.then(() => undefined, messageOf);
    response.statusCode = message === undefined ? 204 : 400;
    response.end(message === undefined ? undefined : JSON.stringify({ message }));
  });
}
