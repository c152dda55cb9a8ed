/** Reads events for the page: the newest as they come, and earlier ones by a text. */
import type { ApiEvent, Client } from '../client/index.ts';
import { hideExecArguments, isBookkeeping, mentions } from '../presentation/event-text.ts';
import type { Params } from './calls.ts';

const pastEventsMax = 500;
/**
 * The actions that the events of a whole cluster show. `start` and `die` are left out, because the
 * containers of one update would hide the rest.
 */
const clusterActions = 'create update remove exec_start exec_die archive-path extract-to-dir forward'.split(' ');

export async function* followEvents(client: Client, params: Params, signal: AbortSignal): AsyncGenerator<ApiEvent> {
  yield* readEvents(client, params, signal, { tail: `${pastEventsMax}` });
  throw new Error('The manager has closed the connection');
}

/**
 * Returns the newest events up to `until` that mention `text`, oldest first. It reads all that the
 * manager has: a job of each minute pushes a removal out of the newest 500 within four hours.
 */
export async function searchEvents(client: Client, params: Params, signal: AbortSignal): Promise<readonly ApiEvent[]> {
  const { text = '', until } = params;
  const found: ApiEvent[] = [];
  for await (const event of readEvents(client, params, signal, { since: '0', until }))
    if (mentions(event, text) && found.push(event) > pastEventsMax) found.shift();
  return found;
}

async function* readEvents(
  client: Client,
  { service, task, node, values }: Params,
  signal: AbortSignal,
  period: Parameters<Client['events']>[2],
): AsyncGenerator<ApiEvent> {
  const selected = Object.entries({ service, task, node }).flatMap(([key, id]) =>
    id === undefined ? [] : [[key, [id]] as const],
  );
  const type = ['service', 'node', 'network', 'secret', 'config', 'volume', 'container', 'access', 'cluster'];
  const filters = {
    ...(selected.length === 0 ? { event: clusterActions } : Object.fromEntries(selected)),
    type: task === undefined ? type : ['task', 'container'],
  };
  for await (const event of client.events(filters, signal, period)) {
    if (event.message !== undefined) throw new Error(event.message);
    if (!isBookkeeping(event)) yield values === 'shown' ? event : hideExecArguments(event);
  }
}
