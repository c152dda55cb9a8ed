import type { Facts } from './twin.ts';

export interface Difference {
  readonly reason: string;
  /** The facts that may differ from Swarm's, each with the value that tscluster must have. */
  readonly ours: Readonly<Record<string, string | number | boolean | RegExp>>;
}

export interface Comparison {
  readonly verdict: 'same' | 'explained' | 'UNEXPLAINED';
  /** One for each fact that differs or is wrong. */
  readonly lines: readonly string[];
}

/** Judges one scenario. A fact with an expected value must have it, also if Swarm happens to agree with another. */
export function compareFacts(swarm: Facts, ours: Facts, expected?: Difference): Comparison {
  const facts = Object.keys({ ...swarm, ...ours, ...expected?.ours }).map((name) => {
    const [theirs, own] = [String(swarm[name] ?? ''), String(ours[name] ?? '')];
    const wanted = expected?.ours[name] ?? theirs;
    const isRight = name !== 'error' && (wanted instanceof RegExp ? wanted.test(own) : String(wanted) === own);
    const isJudged = !name.startsWith('_');
    const isWrong = isJudged && !isRight;
    const line = `${isWrong ? '!' : ' '} ${name}: Swarm ${theirs} | tscluster ${own}`;
    return { isJudged, isWrong, line, differs: theirs !== own };
  });
  const lines = facts.filter(({ differs, isWrong }) => differs || isWrong).map(({ line }) => line);
  if (facts.some(({ isWrong }) => isWrong)) return { verdict: 'UNEXPLAINED', lines };
  return facts.some(({ isJudged, differs }) => isJudged && differs)
    ? { verdict: 'explained', lines }
    : { verdict: 'same', lines: [] };
}
