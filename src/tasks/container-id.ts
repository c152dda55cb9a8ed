/**
 * Docker clients expect hexadecimal container ids. Ours are derived from task ids, so no manager
 * has to store them. Pure.
 */

const taskIdDigits = 25;
const taskIdMax = 36n ** BigInt(taskIdDigits) - 1n;
/** Digits that the largest task id needs. */
const digits = 33;
const filledDigits = 64;

/** The task id in hexadecimal, right-padded with zeros. */
export function containerId(taskId: string): string {
  let value = 0n;
  for (const digit of taskId) value = value * 36n + BigInt(Number.parseInt(digit, 36));
  return value.toString(16).padStart(digits, '0').padEnd(filledDigits, '0');
}

/**
 * Returns the first and the last task id whose container id begins with `prefix`, or undefined if
 * the prefix is invalid.
 */
export function taskIdRange(prefix: string): readonly [first: string, last: string] | undefined {
  if (!/^[0-9a-f]{1,33}0*$/.test(prefix)) return undefined;
  const taskId = (filler: string) => {
    const value = BigInt(`0x${prefix.slice(0, digits).padEnd(digits, filler)}`);
    return (value < taskIdMax ? value : taskIdMax).toString(36).padStart(taskIdDigits, '0');
  };
  return [taskId('0'), taskId('f')];
}
