/** Settings that Docker's specs have no field for: labels whose value is a duration. */
import { invalid } from '../lib/errors.ts';
import { durationMs } from './duration.ts';
import type { Labels } from './spec.ts';

export interface DurationLabel<Name extends string> {
  readonly name: Name;
  /** Milliseconds, capped at the maximum. Undefined if the label is absent or invalid. */
  read(labels: Labels | undefined): number | undefined;
  /** Errors: `invalid`. */
  check(labels: Labels | undefined): void;
}

/** `max`: a duration. */
export function durationLabel<Name extends string>(name: Name, max?: string): DurationLabel<Name> {
  const textOf = (labels: Labels = {}) => (Object.hasOwn(labels, name) ? labels[name] : undefined);
  const maxMs = (max === undefined ? undefined : durationMs(max)) ?? Number.POSITIVE_INFINITY;
  return {
    name,
    read(labels) {
      const ms = durationMs(textOf(labels) ?? '');
      return ms === undefined ? undefined : Math.min(maxMs, ms);
    },
    check(labels) {
      const text = textOf(labels);
      if (text === undefined) return;
      const ms = durationMs(text);
      if (ms === undefined) throw invalid(`label ${name}: invalid duration "${text}"`);
      if (ms > maxMs) throw invalid(`label ${name}: at most ${max}, not "${text}"`);
    },
  };
}
