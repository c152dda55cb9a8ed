/** For each app: the clients that write to it from outside, and the check of all its data. */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../e2e/hosts.ts';
import { audit, type Entry, Ledger } from './ledger.ts';
import type { Site } from './site.ts';
import type { AppName } from './stacks.ts';

export interface Client {
  readonly ledgers: Readonly<Record<string, Ledger>>;
  /** Waits until the app takes writes. Then gives what is wrong with its data. */
  check(): Promise<string[]>;
}

export const urls = {
  orders: 'https://orders.internal',
  blog: 'http://blog.internal:8081',
  etcd: 'http://etcd.internal:2379',
} as const;

export const clients: Readonly<Record<AppName, (site: Site) => Client>> = {
  orders: ordersClient,
  blog: blogClient,
  etcd: etcdClient,
};

/** Repeats a read until it is answered. The answer itself is judged once. */
function answered<T>(what: string, read: () => Promise<T>): Promise<T> {
  return until(what, () =>
    read().catch(async (error: unknown) => {
      await sleep(500);
      throw error;
    }),
  );
}

function entries(site: Site, url: string): Promise<readonly Entry[]> {
  return answered(url, async () => JSON.parse(await site.ask(url)));
}

function ordersClient(site: Site): Client {
  const orders = new Ledger('order', (reference, item) =>
    site.ask(`${urls.orders}/orders`, { method: 'POST', body: JSON.stringify({ reference, item }) }),
  );
  const uploads = new Ledger('upload', (name, body) =>
    site.ask(`${urls.orders}/uploads/${name}`, { method: 'PUT', body }),
  );
  async function check(): Promise<string[]> {
    const [booked, sent] = await Promise.all([orders.progress(), uploads.progress()]);
    const checksums = new Map([...sent].map(([name, body]) => [name, createHash('sha256').update(body).digest('hex')]));
    await answered('the worker empties its queue', async () => {
      const queue = await site.exec(site.serviceOf('orders', 'redis'), 'redis-cli', 'lrange', 'uploads', '0', '-1');
      if (queue.split('\n').some((name) => sent.has(name))) throw new Error(queue.slice(0, 100));
      return true;
    });
    await site.exec(site.serviceOf('orders', 'db'), 'pg_amcheck', '--install-missing', '--heapallindexed', 'postgres');
    return [
      ...audit('orders', booked, await entries(site, `${urls.orders}/orders`)),
      ...audit('uploads', checksums, await entries(site, `${urls.orders}/uploads`)),
      ...audit('uploads as the worker read them', checksums, await entries(site, `${urls.orders}/checksums`)),
    ];
  }
  return { ledgers: { orders, uploads }, check };
}

function blogClient(site: Site): Client {
  const posts = new Ledger('post', (name, body) =>
    site.ask(`${urls.blog}/posts?name=${name}`, { method: 'POST', body }),
  );
  async function page(name: string): Promise<Entry[]> {
    try {
      return [[name, await site.ask(`${urls.blog}/pages/${name}`)]];
    } catch (error) {
      if ((error as { statusCode?: number }).statusCode === 404) return [];
      throw error;
    }
  }
  async function check(): Promise<string[]> {
    const posted = await posts.progress();
    const pages: Entry[] = [];
    for (const name of posted.keys()) pages.push(...(await answered(name, () => page(name))));
    const verdict = await site.exec(site.serviceOf('blog', 'db'), 'mariadb-check', '--extended', 'blog');
    return [
      ...audit('posts', posted, await entries(site, `${urls.blog}/posts`)),
      ...audit('pages as nginx serves them', posted, pages),
      ...(/^blog\.posts +OK\n$/.test(verdict) ? [] : [`mariadb-check: ${verdict}`]),
    ];
  }
  return { ledgers: { posts }, check };
}

interface Range {
  readonly header: { readonly revision: string };
  readonly kvs?: readonly { readonly key: string; readonly value: string; readonly version: string }[];
}

function etcdClient(site: Site): Client {
  const call = async (verb: string, body: object) =>
    JSON.parse(await site.ask(`${urls.etcd}/v3/kv/${verb}`, { method: 'POST', body: JSON.stringify(body) }));
  const keys = new Ledger('key', (key, value) => call('put', { key: btoa(key), value: btoa(value) }));
  async function check(): Promise<string[]> {
    const put = await keys.progress();
    const all = { key: btoa('key-'), range_end: btoa('key.') };
    const { header, kvs = [] } = await answered<Range>('all keys', () => call('range', all));
    // A key's version counts its writes.
    const found = kvs.flatMap(({ key, value, version }) => Array(Number(version)).fill([atob(key), atob(value)]));
    const command = ['etcdctl', 'endpoint', 'hashkv', '--cluster', '--rev', header.revision, '-w', 'json'];
    const members = await answered<{ HashKV: { hash: number } }[]>('the hashes of all members', async () =>
      JSON.parse(await site.exec(`${site.serviceOf('etcd', 'etcd')}.1`, ...command)),
    );
    const hashes = members.map(({ HashKV }) => HashKV.hash);
    const agree = hashes.length === 3 && new Set(hashes).size === 1;
    return [...audit('keys', put, found), ...(agree ? [] : [`the members' hashes are ${hashes.join(', ')}`])];
  }
  return { ledgers: { keys }, check };
}
