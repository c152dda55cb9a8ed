/**
 * Merges several files. Later files win for single values, mappings merge, lists append (a few
 * merge by a key).
 */

import { compareStrings } from '../lib/compare.ts';
import { asList, isRecord } from '../lib/record.ts';
import type { Data, ServiceEntry, StackFile } from './document.ts';
import type { Path } from './location.ts';

export interface MergePart {
  readonly file: StackFile;
  /** Paths whose values from earlier files are dropped. */
  readonly cleared: readonly Path[];
}

export function mergeFiles(parts: readonly MergePart[]): StackFile {
  return parts.reduce((base, { file, cleared }) => mergeTwo(without(base, cleared), file), emptyFile);
}

const emptyFile: StackFile = { services: {}, networks: {}, volumes: {}, secrets: {}, configs: {} };

function mergeTwo(base: StackFile, other: StackFile): StackFile {
  return {
    services: mergeMaps(base.services, other.services, mergeService),
    networks: mergeMaps(base.networks, other.networks, overlay),
    volumes: mergeMaps(base.volumes, other.volumes, overlay),
    secrets: mergeMaps(base.secrets, other.secrets, overlay),
    configs: mergeMaps(base.configs, other.configs, overlay),
  };
}

/** `value` without the values at `paths`. */
export function without<T>(value: T, paths: readonly Path[]): T {
  return paths.reduce((rest: unknown, path) => withoutOne(rest, path), value) as T;
}

function withoutOne(value: unknown, [key, ...deeper]: Path): unknown {
  if (key === undefined || !isRecord(value) || !Object.hasOwn(value, key)) return value;
  const { [key]: inner, ...rest } = value;
  return deeper.length === 0 ? rest : { ...rest, [key]: withoutOne(inner, deeper) };
}

function mergeMaps<T>(
  base: Readonly<Record<string, T>>,
  other: Readonly<Record<string, T>>,
  merge: (a: T, b: T) => T,
): Record<string, T> {
  const result: Record<string, T> = { ...base };
  for (const [key, value] of Object.entries(other)) {
    const existing = Object.hasOwn(base, key) ? base[key] : undefined;
    result[key] = existing === undefined ? value : merge(existing, value);
  }
  return result;
}

function overlay<T extends object>(base: T, other: T): T {
  return { ...base, ...other };
}

type Merge = (base: unknown, other: unknown) => unknown;

const replace: Merge = (_base, other) => other;

const byKey =
  (keyOf: (item: Data) => unknown): Merge =>
  (base, other) => {
    const items = new Map<unknown, unknown>();
    for (const item of [...asList(base), ...asList(other)]) items.set(isRecord(item) ? keyOf(item) : item, item);
    return [...items.values()];
  };

const rules: Readonly<Record<string, Merge>> = {
  command: replace,
  entrypoint: replace,
  ulimits: replace,
  ports: byKey(
    ({ host_ip = '', published, target, protocol = 'tcp' }) =>
      `${String(host_ip)}:${String(published ?? `target ${String(target)}`)}/${String(protocol)}`,
  ),
  volumes: (base, other) => sortBy(byKey((volume) => volume['target'])(base, other), 'target'),
  secrets: byKey((use) => use['source']),
  configs: byKey((use) => use['source']),
  networks: (base, other) => ({ ...(isRecord(base) ? base : {}), ...(isRecord(other) ? other : {}) }),
  logging: (base, other) =>
    isRecord(base) &&
    isRecord(other) &&
    (base['driver'] === other['driver'] || other['driver'] === undefined || base['driver'] === undefined)
      ? mergeValue(base, other)
      : other,
};

export function mergeService(base: ServiceEntry, other: ServiceEntry): ServiceEntry {
  const result: Record<string, unknown> = { ...base };
  for (const [key, value] of Object.entries(other)) {
    result[key] = base[key] === undefined ? value : (rules[key] ?? mergeValue)(base[key], value);
  }
  return result;
}

export function mergeValue(base: unknown, other: unknown): unknown {
  if (Array.isArray(base) && Array.isArray(other))
    return [...base, ...other.filter((item) => isRecord(item) || !base.includes(item))];
  if (!isRecord(base) || !isRecord(other)) return other;
  const result: Record<string, unknown> = { ...base };
  for (const [key, value] of Object.entries(other)) {
    // `test` is one command, not a list to append to.
    result[key] = base[key] === undefined || key === 'test' ? value : mergeValue(base[key], value);
  }
  return result;
}

function sortBy(value: unknown, key: string): unknown[] {
  const text = (item: unknown) => (isRecord(item) ? String(item[key]) : '');
  return [...asList(value)].sort((a, b) => compareStrings(text(a), text(b)));
}
