/** What `npm run test:release` runs. CONTRIBUTING.md says which change concerns which part. */

/** Words in the titles of the slow cases that only `npm run test:hosts` runs. */
const furtherGuestCases = ['cgroup of its own', 'full disk', 'conntrack', 'a stream between'];

function selectGuests(kind: '' | 'arm64', names: readonly string[]): string {
  const files = names.map((name) => `test/hosts/${name}.test.ts`);
  return `GUESTS=${kind} npm run test:hosts -- ${files.join(' ')} -t '^(?!.*(${furtherGuestCases.join('|')}))'`;
}

/** Each part's line of bash, by its name. It runs in the root of the tree, and does its own set-up. */
export const parts: ReadonlyMap<string, string> = new Map([
  ['compose', 'npm run compare:compose -- --seeds 1..500'],
  ['sim-data', 'npm run sim -- --data --new 200'],
  ['sim', 'npm run sim -- --new 300'],
  ['compare', 'npm run compare -- --new 100'],
  ['code', 'bash scripts/test all-code'],
  ['e2e', 'bash scripts/test all-e2e'],
  ['apps', 'bash scripts/test all-apps'],
  ['twins', 'npm run twins'],
  // The file `cluster` repeats on three guests what these show, and takes over half an hour.
  ['guests', selectGuests('', ['one-machine', 'containers', 'shutdown'])],
  ['guest-upgrades', selectGuests('', ['tunnel', 'upgrade'])],
  ['arm64', selectGuests('arm64', ['arm64'])],
]);
