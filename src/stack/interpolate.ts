import { isRecord } from '../lib/record.ts';
import { type Path, PathError } from './location.ts';

export type Variables = Readonly<Record<string, string | undefined>>;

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
export function interpolate(text: string, variables: Variables, path: Path = []): string {
  if (!text.includes('$')) return text;
  const bad = (detail: string) =>
    new PathError(path, `: invalid interpolation format: "${detail}"; you may need to escape any $ with another $`);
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
      if (end < 0) throw bad(text);
      result += expand(text.slice(dollar + 2, end), { variables, path, bad, whole: text });
      at = end + 1;
    } else {
      result += name === undefined ? '$' : (variables[name] ?? '');
      at = dollar + 1 + (name?.length ?? 0);
    }
  }
  return result;
}

function closingBrace(text: string, open: number): number {
  let depth = 0;
  for (let at = open; at < text.length; at++) {
    if (text[at] === '{' && (depth === 0 || text[at - 1] === '$')) depth++;
    else if (text[at] === '}' && --depth === 0) return at;
    if (depth > nestingMax) return -1;
  }
  return -1;
}

interface Expansion {
  readonly variables: Variables;
  readonly path: Path;
  readonly whole: string;
  bad(detail: string): PathError;
}

function expand(body: string, { variables, path, whole, bad }: Expansion): string {
  const name = namePattern.exec(body)?.[0];
  if (name === undefined) throw bad(whole);
  const value = variables[name];
  const operator = /^(:?[-?+])(.*)$/s.exec(body.slice(name.length));
  if (operator === null) {
    if (body !== name) throw bad(whole);
    return value ?? '';
  }
  const word = () => interpolate(operator[2] ?? '', variables, path);
  const kind = operator[1] ?? '';
  const isSet = kind.startsWith(':') ? value !== undefined && value !== '' : value !== undefined;
  switch (kind.at(-1)) {
    case '-':
      return isSet ? (value ?? '') : word();
    case '+':
      return isSet ? word() : '';
    default:
      if (isSet) return value ?? '';
      throw new PathError(path, `: required variable ${name} is missing a value${word() === '' ? '' : `: ${word()}`}`);
  }
}
