import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { missingForContainers } from './test/support/ability.ts';
import { debian13Path, hasDebian13 } from './test/support/debian13.ts';
import { useDeclaredPath } from './test/support/declared-path.ts';
import { SkippedNote } from './test/support/skipped-note.ts';

useDeclaredPath();

const conditions = ['source', 'import', 'node', 'default'];
const lacking = missingForContainers();

/**
 * What `npm test` leaves to `npm run test:all`, by suite: it tries thousands of cases, compiles
 * packages, or proves one part of hosts.
 */
const more = {
  unit: [
    'packages/raft-ts/test/{sim,readme,bench,fuzz}/**/*.test.ts',
    'packages/raft-ts/test/{wal/crash,wal/inspect,core/random,transport/grpc}.test.ts',
    'src/manager/**/*properties.test.ts',
    'src/legacy/asking.test.ts',
    'test/integration/{outcomes,hostile-text,scale}.test.ts',
    'src/node/{member/cluster-node,member/autolock,recovery/recovery}.test.ts',
    'src/worker/network/dns/names-part.test.ts',
    'test/releases/{package,npm}.test.ts',
    'test/integration/{claims,clients,crowd,dashboard,demo,manual,volume-move,own-images}.test.ts',
  ],
  sim: [
    'test/sim/{sim,backups,data-path,notifications,reworded,leases,migrations,rebalance,shutdown}.test.ts',
    'test/sim/{seeds-*,moves,mutants,restores,routes,site-certificates,images,networks,updates,recovery,failover,schedules}.test.ts',
  ],
  contract: [
    'test/contract/{acme,host-network*,overlay,encrypted-overlay,cgroups-v2,containerd-pull,mount-debian13,nfs,proxy*,restic,volume-archives,volume-move,volume-passes,volume-saves,volume-plugins}.test.ts',
  ],
  e2e: ['test/e2e/!(cluster).test.ts'],
};

/** What CI leaves to `npm run test:slow`: each of these takes minutes. */
const slow = ['test/e2e/{addresses,backups,data-path,doctor,own-volume,week}.test.ts'];

const suites = {
  /**
   * Beside the sources. Many small files: loading the sources anew for each would take longer than
   * running it.
   */
  unit: {
    include: [
      'src/**/*.test.ts',
      'packages/*/{src,test}/**/*.test.ts',
      'test/{integration,releases,repository}/*.test.ts',
    ],
    isolate: false,
  },
  /** The seeded cluster. */
  sim: { include: ['test/sim/**/*.test.ts'] },
  /** Ports against real services. */
  contract: { include: ['test/contract/**/*.test.ts'] },
  /** Real daemons and containers on hosts of network namespaces. */
  e2e: { include: ['test/e2e/**/*.test.ts'] },
} as const;

type Suite = keyof typeof suites;

/**
 * Only ends what hangs: the longest test takes a minute on two idle cores, and ten where others use
 * them, too.
 */
const hangMs = 3_600_000;
/** The same for a quick unit test, which takes seconds at most. */
const unitHangMs = 120_000;

/**
 * One suite's quick part, or what is `more`. Suites run one after the other, the quick ones first.
 * Time limits only end what hangs.
 */
function project(suite: Suite, isMore: boolean) {
  const needsHosts = suite === 'contract' || suite === 'e2e';
  const limitMs = suite === 'unit' && !isMore ? unitHangMs : hangMs;
  return {
    resolve: { conditions },
    ssr: { resolve: { conditions } },
    test: {
      ...(isMore ? {} : suites[suite]),
      name: isMore ? `more-${suite}` : suite,
      include: isMore ? more[suite] : [...suites[suite].include],
      exclude: isMore ? slow : more[suite],
      maxWorkers: availableParallelism(), // one less by default: half of a small machine
      testTimeout: limitMs,
      hookTimeout: limitMs,
      // Below the test's limit, so that a failure shows the last value.
      expect: { poll: { timeout: 100_000 } },
      sequence: { groupOrder: Object.keys(suites).indexOf(suite) + (isMore ? 4 : 0) },
      ...(needsHosts && lacking !== undefined ? { runner: './test/support/skipped.ts' } : {}),
    },
  };
}

function slowProject() {
  const base = project('e2e', true);
  return { ...base, test: { ...base.test, name: 'slow-e2e', include: slow, exclude: [] } };
}

/** The network contracts once more, last, with Debian 13's `ip`, `bridge`, `ss`, `nft`, HAProxy and Pebble. */
function withDebian13() {
  const base = project('contract', true);
  const test = {
    ...base.test,
    name: 'more-contract-debian13',
    include: ['test/contract/{acme,network,programs,host-network,host-network-state,overlay,proxy*}.test.ts'],
    env: { PATH: debian13Path() },
    sequence: { groupOrder: 8 },
    ...(hasDebian13() ? {} : { runner: './test/support/skipped.ts' }),
  };
  return { ...base, test };
}

export default defineConfig({
  test: {
    cache: false, // a run by root would leave files that its next user cannot write
    projects: [
      ...(Object.keys(suites) as Suite[]).flatMap((suite) => [project(suite, false), project(suite, true)]),
      slowProject(),
      withDebian13(),
    ],
    reporters: ['default', new SkippedNote(lacking)],
  },
});
