/**
 * Makes a function that finds the first item with a given key in a list that never changes. The
 * function indexes each list at its first use.
 */
export function lookupBy<T>(
  keyOf: (item: T) => string,
): (list: readonly T[] | undefined, key: string) => T | undefined {
  const indexes = new WeakMap<readonly T[], ReadonlyMap<string, T>>();
  return (list = [], key) => {
    if (list.length <= searchedMax) return list.find((item) => keyOf(item) === key);
    if (!indexes.has(list)) indexes.set(list, new Map(list.toReversed().map((item) => [keyOf(item), item])));
    return indexes.get(list)?.get(key);
  };
}

/** The longest list that is searched without an index, which would cost more than it saves. */
const searchedMax = 16;
