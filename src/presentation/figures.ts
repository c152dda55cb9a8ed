/** Usage and sizes as Docker writes them, for the CLI, `top` and the dashboard. Pure. */

import { humanSize, plural } from '../lib/text.ts';
import { freePercent, fullBelowPercent, shortBelowPercent } from '../model/images/blob-store.ts';
import type { ClusterUsage, UsageRates } from '../model/messages/usage.ts';
import type { Level } from './health.ts';
import type { Amount } from './state.ts';

/** Usage that is older than this is not shown as the present usage. */
export const presentUsageMs = 60_000;

/** Returns the last sample, unless it is old. */
export function findPresentSample(
  usage: Pick<ClusterUsage, 'history' | 'at'>,
): ClusterUsage['history'][number] | undefined {
  const last = usage.history.at(-1);
  return last !== undefined && usage.at - last.at <= presentUsageMs ? last : undefined;
}

/** Formats a share as a percentage. Two busy processors are a share of 2. */
export function percent(share: number): string {
  return `${(share * 100).toFixed(2)}%`;
}

/** Formats a share that only some tasks have, such as a CPU limit or throttling. */
export function optionalPercent(share: number | undefined): string {
  return share === undefined ? '--' : percent(share);
}

/** Formats a size in binary units: `12.34MiB`. */
export function binarySize(bytes: number): string {
  return humanSize(bytes, 1024);
}

export function coresText(cores: number): string {
  return plural(Number(cores.toFixed(2)), 'core');
}

export interface Gauge {
  /** From 0 to 1. */
  readonly share: number;
  readonly isFull: boolean;
  readonly level: Level;
  readonly text: string;
}

export const resources = ['CPU', 'Memory', 'Disk'] as const;
export type Gauges = Partial<Record<(typeof resources)[number], Gauge>>;

export function gauge(used: number, total: number, text: string): Gauge {
  const share = total > 0 ? Math.min(1, used / total) : 0;
  const isFull = share >= 0.9;
  return { share, text, isFull, level: isFull ? 'critical' : share >= 0.8 ? 'warning' : 'ok' };
}

/**
 * Builds the gauges of a node. A resource that is not reported has no gauge. A disk counts as full
 * when its node warns of it.
 */
export function gaugesOf({ cores, memoryBytes }: Amount, rates: UsageRates | undefined): Gauges {
  if (rates === undefined) return {};
  const cpu = gauge(rates.cpus, cores, `${rates.cpus.toFixed(2)} / ${coresText(cores)}`);
  // Tasks share a full CPU and go on, so a full CPU is no trouble.
  const CPU: Gauge = { ...cpu, level: cpu.isFull ? 'busy' : 'ok' };
  const Memory = gauge(rates.memoryBytes, memoryBytes, `${binarySize(rates.memoryBytes)} / ${binarySize(memoryBytes)}`);
  if (rates.disk === undefined) return { CPU, Memory };
  const { totalBytes, freeBytes } = rates.disk;
  const [used, free] = [totalBytes - freeBytes, freePercent(rates.disk)];
  const level = free < fullBelowPercent ? 'critical' : free < shortBelowPercent ? 'warning' : 'ok';
  const disk = gauge(used, totalBytes, `${humanSize(used)} / ${humanSize(totalBytes)}`);
  return { CPU, Memory, Disk: { ...disk, level, isFull: level === 'critical' } };
}

/** Lists the resources that are full: `CPU, Disk`. */
export function fullText(gauges: Gauges): string {
  return resources.filter((name) => gauges[name]?.isFull).join(', ');
}
