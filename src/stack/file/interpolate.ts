import { isRecord } from '../../lib/record.ts';
import { type Path, PathError } from './location.ts';

export type Variables = Readonly<Record<string, string | undefined>>;
export type LookUp = (name: string) => string | undefined;

interface Listeners {
  /** Is called for each variable that is looked up, with its value. */
  readonly onUse?: (name: string, value: string | undefined, hasDefault: boolean) => void;
  /**
   * Is called for a variable that is replaced by nothing, because it is not set and has no default.
   */
  readonly onUnset?: (name: string, isBraced: boolean) => void;
  /**
   * Is called for a variable whose default is used, if a `$` in the default makes it differ from
   * what was written.
   */
  readonly onExpandedDefault?: (name: string) => void;
}

export function lookUpIn(variables: Variables | LookUp): LookUp {
  if (typeof variables === 'function') return variables;
  return (name) => (Object.hasOwn(variables, name) ? variables[name] : undefined);
}

/** A malformed interpolation. The message quotes the text. */
export class InterpolationError extends PathError {
  constructor(path: Path, text: string) {
    super(path, `: invalid interpolation format: "${text}"; you may need to escape any $ with another $`);
  }
}

/** Applies `change` to every string in `data`, recursively. */
export function changeTexts(data: unknown, path: Path, change: (text: string, path: Path) => string): unknown {
  if (typeof data === 'string') return change(data, path);
  if (Array.isArray(data))
    return data.map((item: unknown, index) => changeTexts(item, [...path, String(index)], change));
  if (!isRecord(data)) return data;
  return Object.fromEntries(
    Object.entries(data).map(([key, value]) => [key, changeTexts(value, [...path, key], change)]),
  );
}

const namePattern = /^[_a-zA-Z][_a-zA-Z0-9]*/;
const nestingMax = 20;

/**
 * Replaces `$VAR`, `${VAR}` and `${VAR` with `:-` `-` `:?` `?` `:+` `+` and a word. Any other `$`
 * stays as it is: scripts in stack files contain `$?` and `$(date)`. Docker refuses those, or drops
 * the `$` when a variable follows.
 */
export function interpolate(
  text: string,
  variables: Variables | LookUp,
  path: Path = [],
  listeners: Listeners = {},
): string {
  if (!text.includes('$')) return text;
  const expansion = { lookUp: lookUpIn(variables), path, listeners, whole: text };
  let result = '';
  let at = 0;
  while (at < text.length) {
    const dollar = text.indexOf('$', at);
    if (dollar < 0) return result + text.slice(at);
    result += text.slice(at, dollar);
    const rest = text.slice(dollar + 1);
    const name = namePattern.exec(rest)?.[0];
    if (rest.startsWith('$')) {
      result += '$';
      at = dollar + 2;
    } else if (rest.startsWith('{')) {
      const end = closingBrace(text, dollar + 1);
      if (end < 0) throw new InterpolationError(path, text);
      result += expand(text.slice(dollar + 2, end), expansion);
      at = end + 1;
    } else {
      result += name === undefined ? '$' : valueOf(name, false, expansion);
      at = dollar + 1 + (name?.length ?? 0);
    }
  }
  return result;
}

/**
 * Finds the brace that closes a variable, or returns -1. Braces in a default pair up, as in
 * `${A:-{"a":1}}`. If they do not, the last closing brace ends the variable.
 */
function closingBrace(text: string, open: number): number {
  let [depth, last] = [0, -1];
  for (let at = open; at < text.length; at++) {
    if (text[at] === '{' && ++depth > nestingMax) return -1;
    if (text[at] !== '}') continue;
    last = at;
    if (--depth === 0) break;
  }
  return last;
}

interface Expansion {
  readonly lookUp: LookUp;
  readonly path: Path;
  readonly listeners: Listeners;
  readonly whole: string;
}

function valueOf(name: string, isBraced: boolean, { lookUp, listeners }: Expansion): string {
  const value = lookUp(name);
  listeners.onUse?.(name, value, false);
  if (value === undefined) listeners.onUnset?.(name, isBraced);
  return value ?? '';
}

function expand(body: string, expansion: Expansion): string {
  const { lookUp, path, listeners, whole } = expansion;
  const name = namePattern.exec(body)?.[0] ?? '';
  if (name !== '' && body === name) return valueOf(name, true, expansion);
  const operator = /^(:?[-?+])(.*)$/s.exec(body.slice(name.length));
  if (name === '' || operator === null) throw new InterpolationError(path, whole);
  const value = lookUp(name);
  const word = () => interpolate(operator[2] ?? '', lookUp, path, listeners);
  const kind = operator[1] ?? '';
  listeners.onUse?.(name, value, !kind.endsWith('?'));
  const isSet = kind.startsWith(':') ? value !== undefined && value !== '' : value !== undefined;
  switch (kind.at(-1)) {
    case '-': {
      if (isSet) return value ?? '';
      const expanded = word();
      if (expanded !== operator[2]) listeners.onExpandedDefault?.(name);
      return expanded;
    }
    case '+':
      return isSet ? word() : '';
    default:
      if (isSet) return value ?? '';
      throw new PathError(path, `: required variable ${name} is missing a value${word() === '' ? '' : `: ${word()}`}`);
  }
}
