/**
 * CI and `npm run test:all` test the same subjects, and differ in how many cases they try.
 * `scripts/test.ts` sets the variable.
 */
export const isAll = process.env['TESTS'] === 'all';

/** The release check upgrades real hosts from three earlier releases, and `test:all` from each. */
export const hasFewReleases = process.env['TESTS_RELEASES'] === 'few';

/** Lists the seeds from 1 up to the count of this run. */
export function listSeeds(countInCi: number, countInAll: number): readonly number[] {
  return Array.from({ length: isAll ? countInAll : countInCi }, (_, at) => at + 1);
}
