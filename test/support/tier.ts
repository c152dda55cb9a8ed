/**
 * CI and `npm run test:all` test the same subjects, and differ in how many cases they try.
 * `scripts/test.ts` sets the variable.
 */
export const isAll = process.env['TESTS'] === 'all';

/** The release check upgrades real hosts from three earlier releases, and `test:all` from each. */
export const hasFewReleases = process.env['TESTS_RELEASES'] === 'few';
