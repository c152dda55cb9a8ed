import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { isLinux, missingForContainers } from './test/support/ability.ts';
import { debian13Path, hasDebian13 } from './test/support/debian13.ts';
import { useDeclaredPath } from './test/support/declared-path.ts';
import { GroupTimes } from './test/support/group-times.ts';
import { linuxOnly } from './test/support/linux-only.ts';
import { LongestFirst } from './test/support/longest-first.ts';
import { Progress, readPassed } from './test/support/progress.ts';
import { Skips } from './test/support/skips.ts';
import { isAll } from './test/support/tier.ts';

useDeclaredPath();

const conditions = ['source', 'import', 'node', 'default'];
const lacking = missingForContainers();
const cores = availableParallelism();
/** `scripts/test.ts` sets it for `test:all`. */
const record = process.env['TESTS_PASSED'];

const suites = {
  /** Beside the sources. */
  unit: ['src/**/*.test.ts', 'packages/*/{src,test}/**/*.test.ts', 'test/{integration,releases,repository}/*.test.ts'],
  /** The seeded cluster. */
  sim: ['test/sim/**/*.test.ts'],
  /** Ports against real services. */
  contract: ['test/contract/**/*.test.ts'],
  /** Real daemons and containers on hosts of network namespaces. */
  e2e: ['test/e2e/**/*.test.ts'],
};

/**
 * What `npm test` leaves to `npm run test:ci`, by suite: it tries thousands of cases, compiles
 * packages, or proves one part of hosts.
 */
const more = {
  unit: [
    'packages/raft-ts/test/{sim,readme,bench,fuzz}/**/*.test.ts',
    'packages/raft-ts/test/{wal/crash,wal/inspect,core/random,transport/grpc}.test.ts',
    'src/manager/**/*properties.test.ts',
    'src/legacy/asking.test.ts',
    'test/integration/{outcomes,hostile-text,merge,scale}.test.ts',
    'src/node/{member/cluster-node,member/autolock,recovery/recovery}.test.ts',
    'src/worker/network/dns/names-part.test.ts',
    'test/releases/{package,npm}.test.ts',
    'test/repository/test-runs.test.ts',
    'test/integration/{claims,clients,crowd,dashboard,demo,managers,manual,volume-move,own-images}.test.ts',
  ],
  sim: [
    'test/sim/{access,failed-deploys}.test.ts',
    'test/sim/{sim,data-path,holds,notifications,reworded,leases,migrations,rebalance,remedies,shutdown,silence}.test.ts',
    'test/sim/{seeds*,moves,mutants*,routes,site-certificates,images,networks,updates,recovery,failover,schedules}.test.ts',
    'test/sim/{copies,obstacles,restore-commands,unfit,clones,releases,release-order,constraints,shapes}.test.ts',
    'test/sim/{planned-stops,failing-checks}.test.ts',
  ],
  contract: [
    'test/contract/{acme,host-network*,overlay,encrypted-overlay,cgroups-v2,containerd-pull,last-user,mount-debian13,nfs,proxy*,restic,restic-storage,volume-archives,volume-move,volume-passes,volume-saves,volume-snapshots,volume-plugins}.test.ts',
  ],
  e2e: ['test/e2e/!(cluster).test.ts'],
};

/**
 * These meet Debian 13's `ip`, `bridge`, `ss`, `nft`, HAProxy and Pebble. The e2e tests meet the
 * machine's, and so do these in a second run of `test:all`.
 */
const onDebian13 = ['test/contract/{acme,host-network,host-network-{state,tunnel},overlay,proxy*}.test.ts'];
/** The same, but `npm test` has already run them with the machine's programs. */
const againOnDebian13 = ['test/contract/{network,programs}.test.ts'];

/** They repeat what other files prove: in the words of the guides and the demo, and with a real earlier release. */
const onlyInAll = ['test/e2e/{week,month,ci,demo,restore-upgrade}.test.ts'];

/** These keep the default of three missed heartbeats, which a crowded machine would miss. */
const failovers = ['test/e2e/{failover,exclusive,networks,floating-address,demo}.test.ts'];

/** One after the other, with this many workers. The more a group's tests wait, the more it has. */
const groups = {
  'the quick tests': cores + 1,
  'unit and sim': cores + 1,
  'contract and e2e': 2 * cores,
  'failovers and apps': Math.min(cores, 2),
  "contracts with the machine's programs": cores,
};
type Group = keyof typeof groups;

/** Only ends what hangs, and must leave CI the time to say so. */
const hangMs = isAll ? 3_600_000 : 900_000;

interface Options extends Record<string, unknown> {
  readonly exclude?: readonly string[];
}

function project(name: string, group: Group, options: Options) {
  const passed = readPassed(record).flatMap((one) => (one.project === name ? one.file : []));
  return {
    resolve: { conditions },
    ssr: { resolve: { conditions } },
    test: {
      name,
      maxWorkers: groups[group],
      sequence: { groupOrder: Object.keys(groups).indexOf(group) },
      testTimeout: hangMs,
      hookTimeout: hangMs,
      // Below the test's limit, so that a failure shows the last value.
      expect: { poll: { timeout: 100_000 } },
      ...options,
      exclude: [...(options.exclude ?? []), ...(isLinux ? [] : linuxOnly), ...passed],
    },
  };
}

function withHosts(name: string, group: Group, options: Options, canRun = true) {
  const skipping = lacking === undefined && canRun ? {} : { runner: './test/support/skipped.ts' };
  return project(name, group, { ...options, ...skipping });
}

const quickPart = (suite: keyof typeof suites) => ({ include: suites[suite], exclude: more[suite] });

export default defineConfig({
  test: {
    cache: false, // a run by root would leave files that its next user cannot write
    projects: [
      // Many small files: loading the sources anew for each would take longer than running it.
      project('unit', 'the quick tests', { ...quickPart('unit'), isolate: false, testTimeout: 120_000 }),
      project('sim', 'the quick tests', quickPart('sim')),
      withHosts('contract', 'the quick tests', quickPart('contract')),
      withHosts('e2e', 'the quick tests', quickPart('e2e')),
      project('more-unit', 'unit and sim', { include: more.unit }),
      project('more-sim', 'unit and sim', { include: more.sim }),
      withHosts('more-contract', 'contract and e2e', { include: more.contract, exclude: onDebian13 }),
      withHosts(
        'more-contract-debian13',
        'contract and e2e',
        { include: [...onDebian13, ...againOnDebian13], env: { PATH: debian13Path() } },
        hasDebian13(),
      ),
      withHosts('more-e2e', 'contract and e2e', {
        include: more.e2e,
        exclude: [...failovers, ...(isAll ? [] : onlyInAll)],
      }),
      withHosts('more-failovers', 'failovers and apps', { include: failovers, exclude: isAll ? [] : onlyInAll }),
      withHosts('more-apps', 'failovers and apps', {
        include: [`test/apps/${isAll ? '*' : '{ci,postgres-deaths}'}.test.ts`],
        globalSetup: lacking === undefined ? ['test/apps/images.ts'] : [],
        expect: { poll: { timeout: 300_000, interval: 500 } },
      }),
      withHosts('all-contract', "contracts with the machine's programs", { include: isAll ? onDebian13 : [] }),
    ],
    sequence: { sequencer: LongestFirst },
    reporters: [
      'default',
      new GroupTimes(Object.keys(groups)),
      new Skips(lacking),
      ...(record ? [new Progress(record)] : []),
    ],
  },
});
