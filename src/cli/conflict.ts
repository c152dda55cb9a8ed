import { isKind } from '../lib/errors.ts';

const attemptsMax = 5;

/**
 * Runs `change` again after a version conflict, up to `attemptsMax` times in all. Managers write
 * objects too, so `change` must read its object anew at each attempt.
 */
export async function retryOnConflict<T>(change: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await change();
    } catch (error) {
      if (!isKind(error, 'conflict') || attempt >= attemptsMax) throw error;
    }
  }
}
