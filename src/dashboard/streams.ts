/** Serves the page's WebSockets. */
import type { WebSocket } from 'ws';
import type { Client } from '../client/index.ts';
import type { Clock } from '../lib/clock.ts';
import { invalid, messageOf } from '../lib/errors.ts';
import { quote } from '../lib/text.ts';
import { diff, emptyState, type Patch } from '../presentation/state.ts';
import { watchCluster } from '../presentation/watch.ts';
import type { Params } from './calls.ts';
import { followEvents, searchEvents } from './events.ts';
import { followLogs, newestLines } from './logs.ts';
import { pageJson } from './page-json.ts';
import type { StreamMessage } from './protocol.ts';
import { runShell } from './shell.ts';

interface Request {
  readonly name: string;
  readonly params: Params;
  readonly clock: Clock;
  readonly connect: () => Client;
}

/** Serves one stream until it ends. Never throws: a failure is sent as the last message. */
export async function serveStream(socket: WebSocket, { name, params, clock, connect }: Request): Promise<void> {
  // Each stream gets its own client. A client has few connections, and streams that shared one
  // would leave none for calls.
  const client = connect();
  const closed = new AbortController();
  const { signal } = closed;
  socket.on('close', () => closed.abort()).on('error', () => socket.terminate());
  const send = (message: StreamMessage<unknown>) => new Promise((sent) => socket.send(pageJson(message), sent));
  const sendAll = async (items: AsyncIterable<unknown>) => {
    for await (const item of items) await send({ item });
  };
  try {
    if (name === 'state') await sendAll(patches(client, clock, signal));
    else if (name === 'events') await sendAll(followEvents(client, params, signal));
    else if (name === 'foundEvents') await send({ item: await searchEvents(client, params, signal) });
    else if (name === 'logs') await sendAll(newestLines(followLogs(client, params, signal), clock));
    else if (name === 'shell') await send({ item: await runShell(client, socket, { params, signal }) });
    else throw invalid(`There is no stream ${quote(name)}`);
  } catch (error) {
    await send({ error: messageOf(error) });
  }
  socket.close(1000);
  client.close();
}

async function* patches(client: Client, clock: Clock, signal: AbortSignal): AsyncGenerator<Patch> {
  let sent = emptyState;
  for await (const state of watchCluster(client, clock, signal)) {
    yield diff(sent, state);
    sent = state;
  }
}
