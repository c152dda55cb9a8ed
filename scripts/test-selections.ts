/** The runs of vitest behind each name that `scripts/test.ts` takes. */

export interface Run {
  /** The arguments of vitest. */
  readonly args: readonly string[];
  /** With every case, not only those of CI. */
  readonly isAll?: true;
  /** By default the Node.js that the packages carry. A checkout and the npm package use any. */
  readonly node?: 'own' | 'newest';
}

function selectProjects(...names: readonly string[]): readonly string[] {
  return names.map((name) => `--project=${name}`);
}

function repeatOnOtherNodes(args: readonly string[]): readonly Run[] {
  return [
    { args, node: 'own' },
    { args, node: 'newest' },
  ];
}

const quick = selectProjects('unit', 'sim', 'contract', 'e2e');
/** A whole cluster from the bundle, the command line from the sources, and the streams that differ by version. */
const brief = [...quick, 'integration/dev.test', 'src/cli/run.test', 'src/api/exec/', 'system/gather.test'];
const slow = ['addresses', 'backups', 'data-path', 'doctor', 'own-volume', 'week'].map((name) => `e2e/${name}.test`);

export const selections: Readonly<Record<string, readonly Run[]>> = {
  quick: [{ args: quick }],
  ci: [{ args: selectProjects('more-*') }, ...repeatOnOtherNodes(brief)],
  'ci-code': [{ args: selectProjects('more-unit', 'more-sim', 'more-sim-isolated') }, ...repeatOnOtherNodes(brief)],
  'ci-e2e': [{ args: selectProjects('more-contract', 'more-contract-debian13', 'more-e2e') }],
  'ci-apps': [{ args: selectProjects('more-failovers', 'more-apps') }],
  all: [{ args: [], isAll: true }, ...repeatOnOtherNodes(quick)],
  'own-node': [{ args: quick, node: 'own' }],
  'newest-node': [{ args: quick, node: 'newest' }],
  slow: [{ args: slow, isAll: true }],
  backups: [{ args: ['backups', 'restic'], isAll: true }],
  apps: [{ args: selectProjects('more-apps'), isAll: true }],
};
