/**
 * Readers for flag values. They throw commander's InvalidArgumentError, which names the flag and
 * ends with exit code 125.
 */

import { type Command, InvalidArgumentError } from 'commander';
import type { Filters } from '../client/index.ts';
import { messageOf } from '../lib/errors.ts';
import { getOwn, setOwn } from '../lib/record.ts';
import { convertDays, parseDuration } from '../model/values/duration.ts';
import { parseBytes, parseCpus, parseUint } from '../stack/file/values.ts';

type Reader<T> = (text: string) => T;

export function reader<T>(parse: Reader<T>): Reader<T> {
  return (text) => {
    try {
      return parse(text);
    } catch (error) {
      throw new InvalidArgumentError(messageOf(error));
    }
  };
}

export const uint = reader(parseUint);
export const bytes = reader(parseBytes);
export const cpus = reader(parseCpus);
export const duration = reader((text) => {
  const nanos = parseDuration(text);
  if (nanos < 0) throw new InvalidArgumentError('duration cannot be negative');
  return nanos;
});

export const durationWithDays = (text: string): number => duration(convertDays(text));

export const integer = reader((text) => {
  const value = Number(text);
  if (!/^-?\d+$/.test(text) || !Number.isSafeInteger(value))
    throw new InvalidArgumentError(`"${text}" is not a whole number`);
  return value;
});

export const ratio = reader((text) => {
  const value = Number(text);
  if (text.trim() === '' || !Number.isFinite(value)) throw new InvalidArgumentError(`"${text}" is not a number`);
  return value;
});

/** Collects the values of a flag that may be given several times. */
export function collect(text: string, previous: readonly string[] | undefined): string[] {
  return [...(previous ?? []), text];
}

/** Collects values like `collect`, but one value may list several items, separated by commas. */
export function collectList(text: string, previous: readonly string[] | undefined): string[] {
  const items = text.split(',').map((item) => item.trim());
  return [...(previous ?? []), ...items.filter((item) => item !== '')];
}

/**
 * Makes a collector for a flag that may be given several times, which parses each value at once.
 */
export function collectAs<T>(parse: Reader<T>): (text: string, previous: readonly T[] | undefined) => T[] {
  const read = reader(parse);
  return (text, previous) => [...(previous ?? []), read(text)];
}

export function collectFilter(text: string, previous: Filters | undefined): Filters {
  const at = text.indexOf('=');
  if (at < 0) throw new InvalidArgumentError('invalid filter (expected name=value)');
  const key = text.slice(0, at).trim().toLowerCase();
  return { ...previous, [key]: [...(getOwn(previous, key) ?? []), text.slice(at + 1).trim()] };
}

/** Converts `k=v` pairs to labels. A bare `k` has the empty value. */
export function labelMap(pairs: readonly string[] | undefined): Record<string, string> {
  const result: Record<string, string> = {};
  for (const pair of pairs ?? []) {
    const at = pair.indexOf('=');
    setOwn(result, at < 0 ? pair : pair.slice(0, at), at < 0 ? '' : pair.slice(at + 1));
  }
  return result;
}

/** Collects the values of a label flag, and refuses a label without a name at once. */
export function collectLabel(text: string, previous: readonly string[] | undefined): string[] {
  if (text === '' || text.startsWith('=')) throw new InvalidArgumentError(`invalid label '${text}': empty name`);
  return collect(text, previous);
}

/** The help text of `--format`. */
export const formatHelp = `Output format: 'table', 'table TEMPLATE', 'json' or a Go template`;
export const inspectFormatHelp = `Output format: 'json' or a Go template`;

/** Adds `--show-values` to a command that prints changes. See `showChange`. */
export function addShowValuesOption(command: Command): void {
  command.option('--show-values', 'Show the values of changed variables, commands, labels, health checks and headers');
}
