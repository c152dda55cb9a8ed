/**
 * Clients read more often than the state changes. Objects are immutable, so their JSON is written
 * once. Whole answers are cached until the next change.
 */
import type { Clock } from '../lib/clock.ts';
import { Pace, stepsPerTurn } from '../lib/pace.ts';
import type { ClusterView } from '../model/view.ts';

/**
 * Returns a function that converts an object to JSON, and does so only once per object. The further
 * arguments (`rest`) must therefore be the same in every call for that object.
 */
export function memoJson<O extends object, R extends readonly unknown[]>(
  convert: (object: O, ...rest: R) => unknown,
): (object: O, ...rest: R) => string {
  const known = new WeakMap<O, string>();
  return (object, ...rest) => {
    return known.getOrInsertComputed(object, () => JSON.stringify(convert(object, ...rest)));
  };
}

/** Adds one member to the JSON of an object. */
export function withMember(json: string, key: string, value: unknown): string {
  return `${json.slice(0, -1)},${JSON.stringify(key)}:${JSON.stringify(value)}}`;
}

export function jsonArray(items: readonly string[]): string {
  return `[${items.join(',')}]\n`;
}

/**
 * Makes the JSON array of a long list in parts, each in its own turn of the event loop. An item for
 * which `describe` returns undefined is left out.
 */
export async function pacedJsonArray<T>(
  clock: Clock,
  items: readonly T[],
  describe: (item: T) => string | undefined,
): Promise<readonly Buffer[]> {
  const pace = new Pace(clock);
  const parts: Buffer[] = [];
  for (let at = 0; at < items.length; at += stepsPerTurn) {
    const texts = items.slice(at, at + stepsPerTurn).flatMap((item) => describe(item) ?? []);
    if (texts.length > 0) parts.push(Buffer.from(`${parts.length === 0 ? '' : ','}${texts.join(',')}`));
    await pace.pause();
  }
  return [Buffer.from('['), ...parts, Buffer.from(']\n')];
}

const answersMax = 64;
const bytesMax = 32 * 1024 * 1024;
const keyLengthMax = 4096;

interface Answers {
  version: number;
  bytes: number;
  readonly byKey: Map<string, Buffer>;
}

/** Caches answers for the current version of the state. A full cache is cleared. */
export class AnswerCache {
  readonly #byView = new WeakMap<ClusterView, Answers>();

  /**
   * Returns the cached answer, or makes one. `key` must contain everything that the answer depends
   * on besides the state.
   */
  get(view: ClusterView, key: string, make: () => string): Buffer {
    const answers = this.#answers(view);
    const cached = answers.byKey.get(key);
    if (cached !== undefined) return cached;
    const body = Buffer.from(make());
    if (key.length > keyLengthMax || body.length > bytesMax) return body;
    if (answers.byKey.size >= answersMax || answers.bytes + body.length > bytesMax) {
      answers.byKey.clear();
      answers.bytes = 0;
    }
    answers.byKey.set(key, body);
    answers.bytes += body.length;
    return body;
  }

  #answers(view: ClusterView): Answers {
    const answers = this.#byView.get(view) ?? { version: view.version, bytes: 0, byKey: new Map() };
    if (answers.version !== view.version) {
      answers.version = view.version;
      answers.bytes = 0;
      answers.byKey.clear();
    }
    this.#byView.set(view, answers);
    return answers;
  }
}
