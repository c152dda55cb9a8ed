/**
 * Converts the data of a file to the types in `schema.ts`. Numbers and booleans may be written as
 * text.
 */
import { messageOf } from '../lib/errors.ts';
import { isRecord } from '../lib/record.ts';
import { suggestion } from '../lib/suggestion.ts';
import type { Data } from './document.ts';
import { at, type Path, PathError } from './location.ts';
import { extensions, fileShape, protections, type Shape } from './schema.ts';

/** Throws at the first invalid value. Unknown `x-…` keys are not validated. */
export function checkFile(data: Data, { raw }: { readonly raw: boolean }): CheckedFile {
  const ignored = new Set<string>();
  const checked = conform(data, fileShape, { path: [], words: [], ignored, raw });
  return { data: checked as Data, ignored: [...ignored].map((words) => words.replace(/^services\./, '')) };
}

/** The paths of its errors begin at the value. */
export function checkValue(value: unknown, shape: Shape): unknown {
  return conform(value, shape, { path: [], words: [], ignored: new Set(), raw: false });
}

interface CheckedFile {
  readonly data: Data;
  /** Keys that are accepted but have no effect. */
  readonly ignored: readonly string[];
}

interface Position {
  readonly path: Path;
  /** The path without the names that the user chose. */
  readonly words: readonly string[];
  readonly ignored: Set<string>;
  /** The data is not interpolated, so a string with a variable is valid for any type. */
  readonly raw: boolean;
}

function conform(value: unknown, shape: Shape, position: Position): unknown {
  if (position.raw && typeof value === 'string' && value.includes('$')) return value;
  switch (shape.kind) {
    case 'anything':
      return value;
    case 'list':
      if (!Array.isArray(value)) throw wrong(position, 'a list', value);
      return value.map((item: unknown, index) => conform(item, shape.item, below(position, String(index))));
    case 'map':
      return conformMap(value, shape, position);
    case 'object':
      return conformObject(value, shape, position);
    case 'any-of':
      return conformAny(value, shape, position);
    case 'refused':
      throw new PathError(position.path, ` is not supported: ${shape.advice}`);
    case 'text':
      return conformText(value, shape, position);
    case 'scalar':
      if (typeof value === 'object') throw wrong(position, 'a string, number or boolean', value);
      return value;
    case 'boolean':
      if (typeof value === 'boolean') return value;
      if (/^(true|yes|y|on|1)$/i.test(String(value))) return true;
      if (/^(false|no|n|off|0)$/i.test(String(value))) return false;
      throw wrong(position, 'a boolean', value);
    default: {
      const number = typeof value === 'string' ? numberOf(value) : value;
      if (typeof number === 'number' && (shape.kind === 'number' || Number.isSafeInteger(number))) return number;
      throw wrong(position, shape.kind === 'number' ? 'a number' : 'an integer', value);
    }
  }
}

/** `0444` is octal, as in YAML 1.1 and in Docker's reader: file modes are written so. */
function numberOf(text: string): number | undefined {
  if (/^0[0-7]+$/.test(text)) return Number.parseInt(text, 8);
  return text.trim() === '' || Number.isNaN(Number(text)) ? undefined : Number(text);
}

function conformText(value: unknown, shape: Extract<Shape, { kind: 'text' }>, position: Position): unknown {
  if (typeof value !== 'string' && typeof value !== 'number') throw wrong(position, 'a string', value);
  const text = String(value);
  try {
    shape.check?.(text);
  } catch (error) {
    throw new PathError(position.path, `: ${messageOf(error)}`, error);
  }
  return text;
}

/** An empty value is an empty text or object. For other types the entry is left out. */
function conformMap(value: unknown, shape: Extract<Shape, { kind: 'map' }>, position: Position): unknown {
  if (!isRecord(value)) throw wrong(position, 'a mapping', value);
  const isSection = position.path.length === 1;
  const own = Object.entries(value).filter(
    ([key, item]) =>
      !(isSection && key.startsWith('x-')) && (item !== null || ['scalar', 'object'].includes(shape.value.kind)),
  );
  return Object.fromEntries(
    own.map(([key, item]) => [key, item === null ? null : conform(item, shape.value, below(position, key))]),
  );
}

/** A misspelt or misplaced `x-exclusive` must not pass in silence. */
function isFree(key: string, { path }: Position): boolean {
  const ours = ['x-one-node', ...(path[0] === 'services' ? Object.keys(extensions) : [])];
  return key.startsWith('x-') && (path.length === 0 || suggestion(key, ours) === undefined);
}

/** Leaves keys without a value out, e.g. `labels:` with nothing below it. */
function conformObject(value: unknown, shape: Extract<Shape, { kind: 'object' }>, position: Position): unknown {
  if (!isRecord(value)) throw wrong(position, 'a mapping', value);
  const entries: [string, unknown][] = [];
  for (const [key, item] of Object.entries(value)) {
    const known = Object.hasOwn(shape.keys, key) ? shape.keys[key] : undefined;
    if (item === null && known !== undefined && protections.includes(key))
      throw new PathError([...position.path, key], ' has no value: give one, or remove the key');
    if (item === null || (known === undefined && isFree(key, position))) continue;
    const inner = { ...below(position, key), words: [...position.words, key] };
    if (known === undefined && key.startsWith('x-')) {
      position.ignored.add(inner.words.join('.'));
      continue;
    }
    if (known === undefined && !shape.open) {
      const meant = suggestion(key, Object.keys(shape.keys));
      const advice = meant === undefined ? '' : `: did you mean ${meant}?`;
      throw new PathError(inner.path, `: Additional property ${key} is not allowed${advice}`);
    }
    if (known === undefined || (known.kind === 'anything' && known.later === undefined))
      position.ignored.add(inner.words.join('.'));
    entries.push([key, known === undefined ? item : conform(item, known, inner)]);
  }
  const missing = shape.required.find((key) => !entries.some(([name]) => name === key));
  if (missing !== undefined) throw new PathError(position.path, ` ${missing} is required`);
  const checked = Object.fromEntries(entries);
  if (!position.raw) at(position.path, () => shape.check?.(checked));
  return checked;
}

/**
 * For an invalid mapping the error names the wrong key. For other values it lists the accepted
 * types.
 */
function conformAny(value: unknown, shape: Extract<Shape, { kind: 'any-of' }>, position: Position): unknown {
  const kind = Array.isArray(value)
    ? ['list']
    : isRecord(value)
      ? ['object', 'map']
      : ['text', 'scalar', 'integer', 'boolean'];
  const fitting = shape.shapes.find((option) => kind.includes(option.kind));
  if (fitting === undefined) throw wrong(position, shape.words, value);
  return conform(value, fitting, position);
}

function below(position: Position, key: string): Position {
  return { ...position, path: [...position.path, key] };
}

function wrong({ path }: Position, expected: string, value: unknown): PathError {
  const got =
    value === null ? 'null' : Array.isArray(value) ? 'a list' : isRecord(value) ? 'a mapping' : JSON.stringify(value);
  return new PathError(path, ` must be ${expected}, not ${got}`);
}
