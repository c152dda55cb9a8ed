/** What the dashboard's page does first. */
import { once } from 'node:events';
import { WebSocket } from 'ws';

/** Opens the link in the output as the page does, and waits for the cluster's first state. */
export async function visitDashboard(output: string): Promise<void> {
  const { origin, host, hash } = new URL(/http:\S+/.exec(output)?.[0] ?? '');
  const headers = { origin, authorization: `Bearer ${hash.replace('#login=', '')}` };
  const token = (await (await fetch(`${origin}/api/login`, { method: 'POST', headers })).json()) as string;
  const socket = new WebSocket(`ws://${host}/api/state`, token, { origin });
  const [message] = await once(socket, 'message');
  socket.terminate();
  const { error } = JSON.parse(String(message)) as { readonly error?: string };
  if (error !== undefined) throw new Error(error);
}
