/**
 * CI and `npm run test:all` test the same subjects, and differ in how many cases they try.
 * `scripts/test.ts` sets the variable.
 */
export const isAll = process.env['TESTS'] === 'all';

/** The release check upgrades real hosts from three earlier releases, and `test:all` from each. */
export const hasFewReleases = process.env['TESTS_RELEASES'] === 'few';

/** `quick` has the files of `npm test`, and `rest` those of `npm run test:ci`. */
export type Tier = 'quick' | 'rest';

/** Says whether this run has the tier's files. It has both, unless `scripts/test.ts` names one. */
export function hasTier(tier: Tier): boolean {
  return (process.env['TESTS_TIER'] ?? tier) === tier;
}

/**
 * CI leaves these out. They repeat what other files prove: in the words of the guides and the demo,
 * with a real earlier release, and at full size.
 */
export const e2eOutsideCi = [
  'first-steps',
  'week',
  'month',
  'moving',
  'sites',
  'ci',
  'demo',
  'dashboard-screens',
  'backups-upgrade',
  'kept-upgrade',
  'kept-volumes',
  'partial-failures',
  'many-files',
  'restore-upgrade',
  'snapshot-transfer',
  'stopped-upgrade',
].map((name) => `test/e2e/${name}.test.ts`);

/** These keep the default of three missed heartbeats, which a crowded machine would miss. */
export const failovers = ['failover', 'exclusive', 'networks', 'floating-address', 'demo'].map(
  (name) => `test/e2e/${name}.test.ts`,
);

export const appsInCi = ['test/apps/ci.test.ts', 'test/apps/postgres-deaths.test.ts'];
