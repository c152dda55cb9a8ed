/** The run of vitest behind each name that `scripts/test.ts` takes. */

export interface Run {
  /** The arguments of vitest. */
  readonly args: readonly string[];
  /** With every case and the folders `further`, and not only what CI runs. */
  readonly isAll?: true;
  /** Upgrades start from three earlier releases, and not from each. */
  readonly hasFewReleases?: true;
}

/** The names are those of `vitest.config.ts`. */
function selectProjects(...names: readonly string[]): readonly string[] {
  return names.map((name) => `--project=${name}`);
}

const code = selectProjects('slow', 'sim');
const e2e = selectProjects('e2e', 'contract', 'contract-debian13');
const apps = selectProjects('failovers', 'apps');

export const selections: Readonly<Record<string, Run>> = {
  quick: { args: selectProjects('unit', 'quick-sim', 'quick-hosts') },
  ci: { args: [...code, ...e2e, ...apps] },
  'ci-code': { args: code },
  'ci-e2e': { args: e2e },
  'ci-apps': { args: apps },
  'all-code': { args: [...selectProjects('quick-sim'), ...code], isAll: true },
  'all-e2e': { args: e2e, isAll: true, hasFewReleases: true },
  'all-apps': { args: apps, isAll: true },
  all: { args: [], isAll: true },
};
