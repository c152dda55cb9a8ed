/** What `npm run test:release` runs, and which files each result depends on. */

export interface Part {
  readonly name: string;
  /** A line of bash, with its set-up. It runs in the root of the tree. */
  readonly command: string;
  /** The files and folders whose change voids a pass. By default the tree without `unchecked`. */
  readonly paths?: readonly string[];
}

/** A release's last edits are here, and must not cost hours. */
const unchecked = ['design', 'CHANGELOG.md'];

/** The guests take hours, so only the code that meets a host's kernel, systemd or apt counts. */
const guestPaths = [
  'src/worker',
  'src/node',
  'src/cli/install',
  'src/cli/daemon',
  'packaging',
  'scripts/package',
  'package-lock.json',
  'test/hosts',
];

const setUp = 'bash scripts/setup peer apps';

function selectTests(name: string): Part {
  return { name, command: `${setUp} && node -C source scripts/test.ts ${name}` };
}

export const parts: readonly Part[] = [
  { name: 'lint', command: `${setUp} && npm run lint` },
  ...['quick', 'ci-code', 'ci-e2e', 'ci-apps', 'features', 'upgrades'].map(selectTests),
  { name: 'compare', command: 'npm run compare -- --new' },
  { name: 'compose', command: 'npm run compare:compose -- --seeds 1..2000' },
  { name: 'twins', command: 'npm run twins' },
  { name: 'guests', command: 'GUESTS= npm run test:hosts', paths: guestPaths },
  { name: 'arm64', command: 'GUESTS=arm64 npm run test:hosts', paths: guestPaths },
];

/** Says whether a change of this file voids the part's pass. */
export function dependsOn({ paths }: Part, file: string): boolean {
  const holdsFile = (path: string): boolean => file === path || file.startsWith(`${path}/`);
  return paths === undefined ? !unchecked.some(holdsFile) : paths.some(holdsFile);
}
