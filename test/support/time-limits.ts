/** How long a test or a hook may take. The limits only end what hangs. */
import { basename, dirname, matchesGlob } from 'node:path';
import { isAll } from './tier.ts';

const minuteMs = 60_000;

export const hangLimitsMs = {
  quickUnit: 2 * minuteMs,
  usual: 5 * minuteMs,
  /** One command or wait on real hosts. */
  step: 5 * minuteMs,
  /** More than a step's, whose error says what it has waited for. */
  withHosts: 6 * minuteMs,
} as const;

interface SlowFiles {
  /** See {@link toGlob}. */
  readonly names: readonly string[];
  readonly minutes: number;
  /** With every case. By default the same. */
  readonly minutesInAll?: number;
}

/**
 * The files in which one test or hook may need longer than usual on a crowded machine. The first match counts.
 * They also start first.
 */
export const slowFiles: readonly SlowFiles[] = [
  // One test repeats its work hundreds of times, or has hundreds of thousands of files.
  { names: ['test/contract/growth', 'test/e2e/{many-files,many-updates,yesterday}'], minutes: 10, minutesInAll: 60 },
  // Real databases start, fail over and are checked.
  { names: ['test/apps/*'], minutes: 15, minutesInAll: 30 },
  // A kernel runs as a process.
  { names: ['test/contract/{cgroups-v2,encrypted-overlay,nfs}'], minutes: 15 },
  // Packages are compiled and installed, or an earlier release is built and then upgraded host by host.
  {
    names: ['test/releases/*', 'test/e2e/{*upgrade*,locked-migration}', 'test/sim/comparison/comparison'],
    minutes: 15,
    minutesInAll: 30,
  },
  // One test follows a whole page of the manual, or a long story.
  { names: ['test/e2e/{ci,docs,first-steps,month,moving,partial-failures,sites,week}'], minutes: 15, minutesInAll: 30 },
  // One test waits out several of the product's own delays, or restores several hosts.
  {
    names: ['test/e2e/{backups,data-path,kept-volumes,planned-stops,schedules,ssh,unfit}'],
    minutes: 10,
    minutesInAll: 20,
  },
  // One test plays many seeds.
  { names: ['packages/raft-ts/test/sim/seeds'], minutes: 15, minutesInAll: 60 },
  {
    names: ['packages/raft-ts/test/fuzz/hostile', 'test/sim/{seeds-*,shapes,silence,sim,slot-walk}'],
    minutes: 10,
  },
  {
    names: ['test/integration/{backup-previews,compose-projects,parsers}', 'test/contract/restic-input'],
    minutes: 6,
    minutesInAll: 20,
  },
  // 500 agents connect.
  { names: ['test/integration/crowd'], minutes: 15 },
];

/** Turns `FOLDER/NAME` into a glob of that test, which may lie in a subfolder such as `quick`. */
export function toGlob(name: string): string {
  return `${dirname(name)}/**/${basename(name)}.test.ts`;
}

/** Finds the limit of a slow file, by its path in the project. */
export function findOwnLimitMs(file: string): number | undefined {
  const slow = slowFiles.find(({ names }) => names.some((name) => matchesGlob(file, toGlob(name))));
  if (slow === undefined) return undefined;
  const { minutes, minutesInAll = minutes } = slow;
  return (isAll ? minutesInAll : minutes) * minuteMs;
}
