/** Sizes as Docker's users write them. Pure. */

/**
 * Returns the bytes of a size such as `64m`, `.5GiB` or `1e9`, or undefined if the text is none.
 * As in Docker, the option decides the `base` of the units, and their spelling does not.
 */
export function bytesIn(text: string, base: 1000 | 1024): number | undefined {
  const [, number, unit = ''] =
    /^((?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d{1,2})?) ?([bkmgtp]?)i?b?$/i.exec(text.trim()) ?? [];
  return number === undefined ? undefined : Math.floor(Number(number) * base ** 'bkmgtp'.indexOf(unit.toLowerCase()));
}
