/** The visitors of `product.ts`. Each loads the page and its script, writes a row, and never retries. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { type RequestOptions, request } from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import { hangMs } from './hosts.ts';

export const shopHost = 'shop.example.com';
const readingMs = 700;

export interface Visits {
  /** For each visitor: the releases of its pages, with one entry for each change. */
  readonly releases: string[][];
  /** For each visitor: the release of each page whose script was not found. */
  readonly torn: string[][];
  /** Every other request that failed, with its time. */
  readonly failed: string[];
  /** The ids of the rows that the API has confirmed. */
  readonly acknowledged: string[];
}

/** Sends one request, and accepts any certificate. Without an answer the status is 0, and the body says why. */
export async function askShop(
  proxy: string,
  path: string,
  options: RequestOptions = {},
): Promise<{ status: number; body: string }> {
  const to = { host: proxy, path, servername: shopHost, rejectUnauthorized: false };
  const headers = { host: shopHost, ...options.headers };
  try {
    const sent = request({ ...to, ...options, headers, signal: AbortSignal.timeout(hangMs) }).end();
    const [response] = await once(sent, 'response');
    return { status: response.statusCode, body: await text(response) };
  } catch (error) {
    return { status: 0, body: String(error) };
  }
}

/** Visits once before `work`, all the while, and once after it. Like a browser, a visitor keeps its proxy. */
export async function visitDuring(
  proxies: readonly string[],
  work: () => Promise<unknown>,
  visitorCount = 1,
): Promise<Visits> {
  const visits: Visits = { releases: [], torn: [], failed: [], acknowledged: [] };
  const visitors = Array.from({ length: visitorCount }, () => addVisitor(proxies, visits));
  await Promise.all(visitors.map((visit) => visit()));
  const done = new AbortController();
  const browsing = visitors.map(async (visit) => {
    while (!done.signal.aborted) await visit().then(() => pause(readingMs));
    await visit();
  });
  await Promise.all([work().finally(() => done.abort()), ...browsing]);
  return visits;
}

function addVisitor(proxies: readonly string[], visits: Visits): () => Promise<void> {
  const [releases, torn]: string[][] = [[], []];
  visits.releases.push(releases);
  visits.torn.push(torn);
  const headers = { 'user-agent': `Browser/${visits.torn.length} (KHTML, like Gecko)` };
  const proxy = proxies[(visits.torn.length - 1) % proxies.length];
  const ask = async (method: string, path: string, expected: readonly number[]) => {
    const { status, body } = await askShop(proxy, path, { method, headers });
    if (!expected.includes(status))
      visits.failed.push(`${new Date().toISOString()} ${method} ${proxy}${path}: ${status} ${body.trim()}`);
    return { status, body };
  };
  return async () => {
    const page = await ask('GET', '/', [200]);
    if (page.status === 200) {
      const [, release, script] = /<h1>(.*)<\/h1>.*src="(.*?)"/s.exec(page.body);
      if (releases.at(-1) !== release) releases.push(release);
      if ((await ask('GET', script, [200, 404])).status === 404) torn.push(release);
    }
    const id = randomUUID();
    if ((await ask('POST', `/api/orders/${id}`, [201])).status === 201) visits.acknowledged.push(id);
  };
}
