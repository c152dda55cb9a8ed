/**
 * Converts the data of a file to the types in `schema.ts`. Numbers and booleans may be written as
 * text.
 */
import { messageOf } from '../../lib/errors.ts';
import { isRecord } from '../../lib/record.ts';
import { suggestion } from '../../lib/suggestion.ts';
import type { IgnoredKey } from '../ignored.ts';
import { describeMisplaced, findMeantKey, findSwappedKey } from '../ignored.ts';
import type { Data } from './document.ts';
import type { Refuse } from './location.ts';
import { at, atOnce, attempt, type Path, PathError } from './location.ts';
import { fileShape, nullableKeys, protections, type Shape } from './schema.ts';

/**
 * Checks the data of a file against the schema, and leaves out the keys that it refuses. Unknown
 * `x-…` keys are not validated.
 */
export function checkFile(data: Data, { raw, refuse }: Pick<Position, 'raw' | 'refuse'>): CheckedFile {
  const ignored: IgnoredKey[] = [];
  return { data: conform(data, fileShape, { path: [], words: [], ignored, raw, refuse }) as Data, ignored };
}

/** Checks one value against a shape. The paths in the errors begin at that value. */
export function checkValue(value: unknown, shape: Shape): unknown {
  return conform(value, shape, { path: [], words: [], ignored: [], raw: false, refuse: atOnce });
}

interface CheckedFile {
  readonly data: Data;
  /** Keys that are accepted but have no effect. */
  readonly ignored: readonly IgnoredKey[];
}

interface Position {
  readonly path: Path;
  /** The path without the names that the user chose. */
  readonly words: readonly string[];
  readonly ignored: IgnoredKey[];
  readonly refuse: Refuse;
  /** The data is not interpolated, so a string with a variable is valid for any type. */
  readonly raw: boolean;
}

function conform(value: unknown, shape: Shape, position: Position): unknown {
  if (position.raw && typeof value === 'string' && value.includes('$')) return value;
  switch (shape.kind) {
    case 'anything':
      return value;
    case 'choice':
      if (typeof value !== 'object' && shape.words.includes(String(value))) return value;
      throw wrong(position, `one of ${shape.words.join(', ')}`, value);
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
      if (shape.isOctal && typeof value === 'string' && /^\d+$/.test(value)) {
        if (/[89]/.test(value)) throw wrong(position, 'an octal number such as 0440', value);
        return Number.parseInt(value, 8);
      }
      const number = typeof value === 'string' ? numberOf(value) : value;
      if (typeof number === 'number' && (shape.kind === 'number' || Number.isSafeInteger(number))) return number;
      throw wrong(position, shape.kind === 'number' ? 'a number' : 'an integer', value);
    }
  }
}

/**
 * Parses a number. `0444` is octal, as in YAML 1.1 and in Docker's reader, because file modes are
 * written so.
 */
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

/**
 * Checks a mapping. An empty value is kept where a scalar or an object is expected. For other types
 * its entry is left out.
 */
function conformMap(value: unknown, shape: Extract<Shape, { kind: 'map' }>, position: Position): unknown {
  if (!isRecord(value)) throw wrong(position, 'a mapping', value);
  const isSection = position.path.length === 1;
  const own = Object.entries(value).filter(
    ([key, item]) =>
      !(isSection && key.startsWith('x-')) && (item !== null || ['scalar', 'object'].includes(shape.value.kind)),
  );
  if (shape.check !== undefined && !position.raw)
    for (const [key, item] of own) at([...position.path, key], () => shape.check?.(key, item));
  return Object.fromEntries(
    own.map(([key, item]) => [key, item === null ? null : conform(item, shape.value, below(position, key))]),
  );
}

/**
 * Checks an object, and leaves out keys without a value, such as `labels:` with nothing below it.
 */
function conformObject(value: unknown, shape: Extract<Shape, { kind: 'object' }>, position: Position): unknown {
  if (!isRecord(value)) throw wrong(position, 'a mapping', value);
  // Only a wrong outer key is left out by itself. Further in, the whole object is refused: a route
  // must not be read without its `auth`.
  const refuse = position.path.length <= 2 || position.words.includes('deploy') ? position.refuse : atOnce;
  const entries = Object.entries(value).flatMap((entry) => {
    const item = attempt(refuse, () => conformKey(entry, shape, position));
    return item === undefined ? [] : [[entry[0], item] as const];
  });
  const missing = shape.required.find((key) => !entries.some(([name]) => name === key));
  if (missing !== undefined) throw new PathError(position.path, ` ${missing} is required`);
  const checked = Object.fromEntries(entries);
  if (!position.raw) at(position.path, () => shape.check?.(checked));
  return checked;
}

/** Checks one key of an object. Returns its value, or undefined if the key is left out. */
function conformKey(
  [key, item]: [string, unknown],
  shape: Extract<Shape, { kind: 'object' }>,
  position: Position,
): unknown {
  const known = Object.hasOwn(shape.keys, key) ? shape.keys[key] : undefined;
  const inner = { ...below(position, key), words: [...position.words, key] };
  const ignore = () =>
    void position.ignored.push({ path: inner.path, name: inner.words.join('.').replace(/^services\./, '') });
  if (item === null && known !== undefined && protections.includes(key))
    throw new PathError(inner.path, ' has no value: give one, or remove the key');
  if (item === null) return known !== undefined && nullableKeys.includes(key) ? null : undefined;
  if (known !== undefined) {
    if (known.kind === 'anything' && known.later === undefined) ignore();
    return conform(item, known, inner);
  }
  if (key.startsWith('x-')) {
    // Keys at the top hold YAML anchors, under any name.
    if (position.path.length === 0) return undefined;
    const meant = findMeantKey(key);
    if (meant !== undefined)
      throw new PathError(inner.path, ` ${describeMisplaced(meant)}, or give the key another name`);
    return findSwappedKey(key) === undefined ? undefined : ignore();
  }
  if (!shape.open)
    throw new PathError(inner.path, `: Additional property ${key} is not allowed${adviseOnKey(key, shape)}`);
  ignore();
  return item;
}

/** Says what an unknown key may mean: it is misplaced, or misspelt. */
function adviseOnKey(key: string, { keys }: Extract<Shape, { kind: 'object' }>): string {
  const { deploy } = keys;
  if (deploy?.kind === 'object' && Object.hasOwn(deploy.keys, key)) return ': it belongs under "deploy:"';
  const meant = suggestion(key, Object.keys(keys));
  return meant === undefined ? '' : `: did you mean ${meant}?`;
}

/**
 * Checks a value that may have one of several shapes. For an invalid mapping, the error names the
 * wrong key. For other values, the error lists the accepted types.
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
