/** From costs to verdicts and a table. Pure. */
import { figure, markdown } from '../swarm/report.ts';
import type { Cost } from './cluster.ts';

export interface Result {
  readonly name: string;
  readonly usual: Cost;
  readonly large: Cost;
}

const goals = { growth: 12, pauseMs: 100 };

/**
 * The figures whose growth is judged. One below its floor counts as the floor, because a
 * collection of garbage or a timer of the nodes costs as much.
 */
const floors = { clientMs: 20, daemonMs: 20, trips: 1, bytes: 1 } as const;
const titles = { clientMs: 'client', daemonMs: 'nodes', trips: 'trips', bytes: 'bytes' } as const;

/** Finds the figure that grows most. */
function findGrowth({ usual, large }: Result): { readonly times: number; readonly title: string } {
  return (Object.keys(floors) as (keyof typeof floors)[])
    .map((key) => ({ times: large[key] / Math.max(usual[key], floors[key]), title: titles[key] }))
    .reduce((most, one) => (one.times > most.times ? one : most));
}

/** Says how near the row is to the nearer of its two goals. Above 1, it misses a goal. */
export function rate(result: Result): number {
  const pauseMs = Math.max(result.usual.pauseMs, result.large.pauseMs);
  return Math.max(findGrowth(result).times / goals.growth, pauseMs / goals.pauseMs);
}

export function pickWorst(results: readonly Result[]): readonly Result[] {
  return results.toSorted((a, b) => rate(b) - rate(a)).slice(0, 10);
}

export function formatCost({ clientMs, daemonMs, requests, trips, bytes, pauseMs }: Cost): string {
  const times = `client ${Math.ceil(clientMs)} ms, nodes ${Math.ceil(daemonMs)} ms, pause ${Math.ceil(pauseMs)} ms`;
  return `${times}, requests ${requests}, trips ${trips}, ${Math.ceil(bytes / 1000)} kB`;
}

export function formatTable(results: readonly Result[]): string {
  const head = ['command', 'client, ms', 'nodes, ms', 'requests', 'trips', 'kB', 'pause, ms', 'most growth', 'verdict'];
  const body = results.map((result) => {
    const both = (read: (cost: Cost) => number) =>
      [result.usual, result.large].map((cost) => Math.ceil(read(cost)).toLocaleString('en')).join(' → ');
    const { times, title } = findGrowth(result);
    return [
      result.name,
      ...(['clientMs', 'daemonMs', 'requests', 'trips'] as const).map((key) => both((cost) => cost[key])),
      both(({ bytes }) => bytes / 1000),
      both(({ pauseMs }) => pauseMs),
      `${figure(times)}× ${title}`,
      rate(result) > 1 ? 'MISSED' : 'ok',
    ];
  });
  return markdown(head, body);
}
