import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';

export interface ScaleRange {
  readonly min: number;
  readonly max: number;
  /** The target, in per cent of a task's CPU reservation or limit. */
  readonly cpu: number;
}

const numberMax = 10_000;

/** Parses a range such as `min=2,max=10,cpu=70`. Errors: `invalid`. */
export function scaleRange(text: string, labelName: string): ScaleRange {
  const wrong = (why: string) => invalid(`label ${labelName}: invalid value ${quote(text)}: ${why}`);
  const given = new Map<string, number>();
  for (const part of text.split(',')) {
    const [, key, digits] = /^(min|max|cpu)=(\d+)$/.exec(part.trim()) ?? [];
    if (key === undefined || given.has(key)) throw wrong('write it as min=2,max=10,cpu=70');
    const number = Number(digits);
    if (number < 1 || number > numberMax) throw wrong(`${key} must be between 1 and ${numberMax}`);
    given.set(key, number);
  }
  const { min = 1, max, cpu } = Object.fromEntries(given);
  if (max === undefined || cpu === undefined) throw wrong('it needs max and cpu, as in min=2,max=10,cpu=70');
  if (min > max) throw wrong('min is above max');
  return { min, max, cpu };
}
