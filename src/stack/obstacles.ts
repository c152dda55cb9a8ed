import { invalid, messageOf } from '../lib/errors.ts';
import type { Refuse } from './file/location.ts';

export const obstaclesMax = 100;

/** Lets `work` go on after an obstacle, and then throws all obstacles in one error. */
export async function withObstacles<T>(work: (refuse: Refuse) => Promise<T>): Promise<T> {
  const found = new Map<string, unknown>();
  const refuse: Refuse = (error) => {
    if (found.size >= obstaclesMax) throw error;
    found.set(error.message, error);
  };
  const result = await work(refuse).catch((error: unknown) => {
    throw joinObstacles([...found.set(messageOf(error), error).values()]);
  });
  if (found.size > 0) throw joinObstacles([...found.values()]);
  return result;
}

/** Makes one error of several. */
export function joinObstacles(errors: readonly unknown[]): unknown {
  if (errors.length === 1) return errors[0];
  const count = errors.length > obstaclesMax ? `more than ${obstaclesMax}` : errors.length;
  return invalid([`the stack has ${count} errors:`, ...errors.slice(0, obstaclesMax).map(messageOf)].join('\n'));
}
