/** Lists the seeds of `N` or `A..B`. */
export function parseSeeds(text: string): number[] {
  const match = /^(\d+)(?:\.\.(\d+))?$/.exec(text);
  const [first, last] = [Number(match?.[1]), Number(match?.[2] ?? match?.[1])];
  if (!(first <= last)) throw new Error(`not a seed or a range A..B: ${text}`);
  return Array.from({ length: last - first + 1 }, (_, at) => first + at);
}

/**
 * Gives the range of the first `count` of a release's 1,000 new seeds. It depends on the version alone, so that a mend
 * draws no further ones and the search has an end.
 */
export function drawNewSeeds(version: string, count: string): string {
  if (!/^([1-9]\d{0,2}|1000)$/.test(count)) throw new Error(`--new takes a number from 1 to 1000: ${count}`);
  const match = /^(\d+)\.(\d{1,3})\.(\d{1,3})\b/.exec(version);
  if (match === null) throw new Error(`not a version: ${version}`);
  const first = 1_000 * match.slice(1).reduce((sum, part) => sum * 1_000 + Number(part), 0);
  return `${first}..${first + Number(count) - 1}`;
}
