import { ClusterError } from '../../lib/errors.ts';
import { fraction, type Random } from '../../lib/random.ts';

export function nameTaken(table: string, name: string): ClusterError {
  return new ClusterError('already_exists', `name conflicts with an existing object: ${table} ${name} already exists`);
}

const adjectives =
  'brave calm clever eager fair fond gentle happy keen kind lively merry mild neat proud quick quiet sharp sunny witty'.split(
    ' ',
  );
const surnames =
  'babbage cerf curie dijkstra euler floyd gauss hamming hopper kay knuth lamport liskov lovelace noether perlman ritchie shannon turing wirth'.split(
    ' ',
  );

/** Invents an unused name for a service that was given none. */
export function inventName(random: Random, isTaken: (name: string) => boolean): string {
  for (let suffix = 0; ; suffix++) {
    const name = `${pick(random, adjectives)}_${pick(random, surnames)}${suffix < 3 ? '' : suffix}`;
    if (!isTaken(name)) return name;
  }
}

function pick(random: Random, words: readonly string[]): string {
  return words[Math.floor(fraction(random) * words.length)] ?? '';
}
