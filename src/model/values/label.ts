/** A setting that Docker's specs have no field for. It is a label, which every client preserves. */
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import type { Labels } from '../spec.ts';
import { durationMs } from './duration.ts';

export interface LabelValue<T> {
  /**
   * How flags and stack files write the value. In the label, commas separate the items of a list.
   */
  readonly form: 'duration' | 'switch' | 'list' | 'text' | 'routes';
  /** Parses the label's text. `name` is the label's name, for messages. Errors: `invalid`. */
  parse(text: string, name: string): T;
  /** Returns the value of a stored text that `parse` refuses, or undefined for the default. */
  tolerate?(text: string): T | undefined;
}

export interface Label<T> {
  readonly name: string;
  /** Returns the label's value, or the default if the label is absent. Errors: `invalid`. */
  parse(labels: Labels | undefined): T;
  /**
   * Returns the label's value like `parse`, but never fails, because a stored label may never have
   * been checked.
   */
  read(labels: Labels | undefined): T;
}

export function label<T>(name: string, value: LabelValue<T>, byDefault: T): Label<T> {
  const parse = (labels: Labels = {}) =>
    Object.hasOwn(labels, name) ? value.parse(labels[name] ?? '', name) : byDefault;
  const read = (labels: Labels | undefined) => {
    try {
      return parse(labels);
    } catch {
      return value.tolerate?.(labels?.[name] ?? '') ?? byDefault;
    }
  };
  return { name, parse, read };
}

/** Makes the type of a label whose value is a duration, which it reads in ms. */
export function duration(max?: string): LabelValue<number> {
  const maxMs = durationMs(max ?? '') ?? Number.POSITIVE_INFINITY;
  const parse = (text: string, name: string) => {
    const ms = durationMs(text);
    if (ms === undefined) throw invalid(`label ${name}: invalid duration ${quote(text)}`);
    if (ms > maxMs) throw invalid(`label ${name}: at most ${max}, not ${quote(text)}`);
    return ms;
  };
  return { form: 'duration', parse, tolerate: (text) => (durationMs(text) === undefined ? undefined : maxMs) };
}

export function choice(...words: readonly string[]): LabelValue<string> {
  const parse = (text: string, name: string) => {
    if (words.includes(text)) return text;
    throw invalid(`label ${name}: use ${words.join(' or ')}, not ${quote(text)}`);
  };
  return { form: 'text', parse };
}

export const trueOrFalse: LabelValue<boolean> = {
  form: 'switch',
  parse: (text, name) => choice('true', 'false').parse(text, name) === 'true',
};

export function orEmpty<T>({ form, parse }: LabelValue<T>, ifEmpty: T): LabelValue<T> {
  return { form, parse: (text, name) => (text === '' ? ifEmpty : parse(text, name)) };
}

export function list<T>(item: LabelValue<T>['parse']): LabelValue<readonly T[]> {
  const parse = (text: string, name: string) =>
    text
      .split(',')
      .map((part) => part.trim())
      .filter((part) => part !== '')
      .map((part) => item(part, name));
  return { form: 'list', parse };
}
