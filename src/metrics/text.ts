/** Prometheus' text format. Pure. */
import type { Histogram } from '../lib/histogram.ts';
import type { Labels } from '../model/spec.ts';

/** A sample without a value is left out. */
export type Sample = readonly [labels: Labels, value: number | undefined];

export function gauge(name: string, help: string, samples: readonly Sample[] | number): string {
  return head(name, help, 'gauge') + lines(name, samples);
}

export function counter(name: string, help: string, samples: readonly Sample[] | number): string {
  return head(name, help, 'counter') + lines(name, samples);
}

export function histogram(name: string, help: string, { buckets, count, sum }: Histogram): string {
  const bounded = buckets.map((bucket): Sample => [{ le: String(bucket.bound) }, bucket.count]);
  const counts = lines(`${name}_bucket`, [...bounded, [{ le: '+Inf' }, count]]);
  return head(name, help, 'histogram') + counts + lines(`${name}_sum`, sum) + lines(`${name}_count`, count);
}

function head(name: string, help: string, type: string): string {
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
}

function lines(name: string, samples: readonly Sample[] | number): string {
  if (typeof samples === 'number') return `${name} ${samples}\n`;
  return samples.map(([labels, value]) => (value === undefined ? '' : `${name}{${pairs(labels)}} ${value}\n`)).join('');
}

function pairs(labels: Labels): string {
  const escaped = (text: string) => text.replace(/[\\"]/g, '\\$&').replaceAll('\n', '\\n');
  return Object.entries(labels)
    .map(([key, value]) => `${key}="${escaped(value)}"`)
    .join(',');
}
