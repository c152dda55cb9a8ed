const batchSize = 10;

/**
 * Acts on a few items at once, and gives the results in the order of the items. Throws the error of
 * the first item that fails, once its batch has ended. The command's end would otherwise abort the
 * other requests, which would report that as their own failure.
 */
export async function inBatches<T, R>(items: readonly T[], act: (item: T) => Promise<R>): Promise<readonly R[]> {
  const results: R[] = [];
  for (let at = 0; at < items.length; at += batchSize) {
    for (const result of await Promise.allSettled(items.slice(at, at + batchSize).map(act))) {
      if (result.status === 'rejected') throw result.reason;
      results.push(result.value);
    }
  }
  return results;
}
