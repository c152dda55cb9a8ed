/** HTTPS requests to the proxy of a test host, from clients that never repeat one. */
import { once } from 'node:events';
import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';

/** The status and the body, or the error. It accepts any certificate. The proxy would repeat a GET. */
export async function askRoute(
  address: string,
  host: string,
  agent: Agent | false = false,
  method = 'POST',
): Promise<string> {
  const to = { host: address, servername: host, headers: { host }, rejectUnauthorized: false };
  try {
    const sent = request({ ...to, agent, method, signal: AbortSignal.timeout(30_000) }).end();
    const [response] = await once(sent, 'response');
    return `${response.statusCode} ${(await text(response)).trim()}`;
  } catch (error) {
    return String(error);
  }
}

/** Asks each address with and without keep-alive while `work` runs. Emulated hosts need a `slowdown`. */
export async function underLoad(
  addresses: readonly string[],
  host: string,
  work: () => Promise<unknown>,
  slowdown = 1,
  method = 'POST',
) {
  const result = { sent: 0, lost: [] as string[] };
  const done = new AbortController();
  const lane = async (address: string, keepAlive: boolean) => {
    const agent = new Agent({ keepAlive });
    while (!done.signal.aborted) {
      const answer = await askRoute(address, host, agent, method);
      result.sent += 1;
      if (!answer.startsWith('200 ')) result.lost.push(`${address}: ${answer}`);
      await pause(slowdown * (keepAlive ? 10 : 50));
    }
    agent.destroy();
  };
  const lanes = addresses.flatMap((address) => [lane(address, true), lane(address, false)]);
  await Promise.all([work().finally(() => done.abort()), ...lanes]);
  return result;
}
