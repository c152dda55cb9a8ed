/** Lists the seeds of `N` or `A..B`. */
export function parseSeeds(text: string): number[] {
  const match = /^(\d+)(?:\.\.(\d+))?$/.exec(text);
  const [first, last] = [Number(match?.[1]), Number(match?.[2] ?? match?.[1])];
  if (!(first <= last)) throw new Error(`not a seed or a range A..B: ${text}`);
  return Array.from({ length: last - first + 1 }, (_, at) => first + at);
}
