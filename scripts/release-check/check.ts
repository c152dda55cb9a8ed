/** Chooses and runs the parts of the release check. */
import { spawnSync } from 'node:child_process';

/** Each part's line of bash, by its name. */
type Parts = ReadonlyMap<string, string>;

/** Picks the named parts, or all if none is named. Errors: a name is unknown. */
export function chooseParts(parts: Parts, names: readonly string[]): Parts {
  const unknown = names.find((name) => !parts.has(name));
  if (unknown !== undefined)
    throw new Error(`"${unknown}" is no part: use --list, or any of ${[...parts.keys()].join(', ')}`);
  return new Map([...parts].filter(([name]) => names.length === 0 || names.includes(name)));
}

/** Runs each part in `root`, also after a failure, and ends with their results. Says whether all have passed. */
export function runParts(parts: Parts, root: string, print: (line: string) => void): boolean {
  // As in CI, a skipped test or a missing Node.js is a failure.
  const env = { ...process.env, CI: 'true' };
  const results: string[] = [];
  const failed: string[] = [];
  for (const [name, command] of parts) {
    print(`\n== ${name}`);
    const began = performance.now();
    const { status } = spawnSync('bash', ['-c', command], { cwd: root, env, stdio: 'inherit' });
    const seconds = Math.round((performance.now() - began) / 1000);
    const result = `${name.padEnd(16)}${status === 0 ? 'passed' : 'FAILED'} in ${seconds} s`;
    print(result); // at once too, since a run may be killed
    results.push(result);
    if (status !== 0) failed.push(name);
  }
  print(`\n== Result\n${results.join('\n')}`);
  if (failed.length > 0) print(`This repeats the failed parts: npm run test:release -- ${failed.join(' ')}`);
  return failed.length === 0;
}
