/** What `npm run test:release` runs, and where the code of each part begins. */
import { selections, testsOfCi } from '../test-selections.ts';

export interface Part {
  readonly name: string;
  /** A line of bash, with its set-up. It runs in the root of the tree. */
  readonly command: string;
  /** The files that the command starts, from which `inputs.ts` finds the others. Without them, every file counts. */
  readonly entries?: readonly string[];
  /** Of the files that are neither tests nor pages, only these and their contents count. By default all do. */
  readonly paths?: readonly string[];
}

/** Emulated guests are slow, so only the code that meets a host's kernel, systemd or apt counts. */
const guestPaths = [
  'src/worker',
  'src/node',
  'src/cli/install',
  'src/cli/daemon',
  'packaging',
  'scripts/package',
  'package-lock.json',
  'test/hosts',
  'test/fixtures',
];

/** These repeat on three guests what `one-machine`, `tunnel` and `shutdown` show, and take over half an hour. */
export const furtherGuestFiles = ['test/hosts/cluster.test.ts'];
/** Words in the titles of the slow cases that only `npm run test:hosts` runs. */
const furtherGuestCases = ['cgroup of its own', 'full disk', 'conntrack', 'a stream between'];

const setUp = 'bash scripts/setup peer apps';

function selectTests(name: string): Part {
  return { name, command: `${setUp} && node -C source scripts/test.ts ${name}` };
}

function selectHostTests(name: string, files = selections[name]?.args ?? []): Part {
  // The configuration names the apps' set-up, and some tests start the demo through npm.
  return { ...selectTests(name), entries: ['scripts/test.ts', 'vitest.config.ts', 'scripts/demo/main.ts', ...files] };
}

function selectGuests(name: string, kind: '' | 'arm64', tests: readonly string[]): Part {
  const files = tests.map((test) => `test/hosts/${test}.test.ts`);
  return {
    name,
    command: `GUESTS=${kind} npm run test:hosts -- ${files.join(' ')} -t '^(?!.*(${furtherGuestCases.join('|')}))'`,
    entries: ['test/hosts/vitest.config.ts', 'test/hosts/prepare.ts', ...files],
    paths: guestPaths,
  };
}

/** After CI's parts, the quick ones come first, since a mend of the product voids nearly all passes. */
export const parts: readonly Part[] = [
  // These read the whole tree: they check its links and words, or package it.
  { name: 'lint', command: `${setUp} && npm run lint` },
  selectTests('quick'),
  selectTests('ci-code'),
  selectHostTests('ci-e2e', testsOfCi['ci-e2e']),
  selectHostTests('ci-apps', testsOfCi['ci-apps']),
  { name: 'compose', command: 'npm run compare:compose -- --seeds 1..500', entries: ['test/compose/main.ts'] },
  { name: 'sim-data', command: 'npm run sim -- --data --new 200', entries: ['test/sim/main.ts'] },
  { name: 'sim', command: 'npm run sim -- --new 300', entries: ['test/sim/main.ts'] },
  { name: 'compare', command: 'npm run compare -- --new 100', entries: ['test/sim/comparison/main.ts'] },
  ...['guides', 'features', 'upgrades'].map((name) => selectHostTests(name)),
  { name: 'twins', command: 'npm run twins', entries: ['bench/twins/main.ts'] },
  selectGuests('guests', '', ['one-machine', 'containers', 'shutdown']),
  selectGuests('guest-upgrades', '', ['tunnel', 'upgrade']),
  selectGuests('arm64', 'arm64', ['arm64']),
];
