/** The rate of small writes through one manager's API. Each creates a config of 100 bytes. */
import type { Host } from '../../test/e2e/hosts.ts';
import { call } from '../../test/e2e/truth.ts';
import { syncRate } from './limits.ts';
import { median } from './report.ts';

/**
 * A daemon's first writes cost twice as much as those after a few thousand. A warm-up by time
 * would leave it colder in a slow round, and so make that round slower still.
 */
const warmingWrites = 5_000;
const windows = { count: 3, seconds: 5 };
const Data = Buffer.alloc(100, 'x').toString('base64');

/** The names of the figures begin with `prefix`. */
export async function measureWrites(manager: Host, prefix: string): Promise<Record<string, number>> {
  await timeWrites(manager, 1, (done) => done < warmingWrites);
  return { ...(await measureClients(manager, prefix, 1)), ...(await measureClients(manager, prefix, 32)) };
}

/** Each figure is the median of the windows. */
async function measureClients(manager: Host, prefix: string, clients: number): Promise<Record<string, number>> {
  const timesByWindow: (readonly number[])[] = [];
  while (timesByWindow.length < windows.count) {
    const end = performance.now() + windows.seconds * 1_000;
    timesByWindow.push(await timeWrites(manager, clients, () => performance.now() < end));
  }
  const findMedian = (figureOf: (times: readonly number[]) => number) => median(timesByWindow.map(figureOf)) ?? 0;
  const findTimeOf = (share: number) => findMedian((times) => times[Math.floor(times.length * share)] ?? 0);
  const name = `${prefix} ${clients}`;
  return {
    [`${name} limit`]: clients * syncRate(manager),
    [name]: findMedian((times) => times.length / windows.seconds),
    [`${name} p50`]: findTimeOf(0.5),
    [`${name} p99`]: findTimeOf(0.99),
  };
}

/**
 * Lets each client write one config after the other while `goesOn`, and then removes them all, so
 * that the next window finds the same store. Gives what each write took, in ms, the shortest first.
 */
async function timeWrites(manager: Host, clients: number, goesOn: (done: number) => boolean): Promise<number[]> {
  const times: number[] = [];
  const ids: string[] = [];
  let begun = 0;
  const client = async () => {
    while (goesOn(times.length)) {
      const start = performance.now();
      const { ID } = await call<{ ID: string }>(manager, 'POST', '/configs/create', {
        Name: `written${begun++}`,
        Data,
      });
      times.push(performance.now() - start);
      ids.push(ID);
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
  while (ids.length > 0) await Promise.all(ids.splice(-32).map((id) => call(manager, 'DELETE', `/configs/${id}`)));
  return times.sort((a, b) => a - b);
}
