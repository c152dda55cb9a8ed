import { BaseSequencer, type TestSpecification } from 'vitest/node';

/** Parts of the paths of long files. One of them that began last would leave the other workers idle. */
const long = [
  'test/apps/',
  'test/releases/',
  'test/sim/seeds',
  'test/sim/shapes.',
  'test/integration/dashboard.',
  'test/contract/containerd.',
  ...['backups', 'cluster', 'data-path', 'doctor', 'networks', 'ssh', 'upgrade', 'upgrade-at-once', 'week'].map(
    (name) => `test/e2e/${name}.`,
  ),
];

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    return [...sorted.filter(isLong), ...sorted.filter((file) => !isLong(file))];
  }
}

function isLong({ moduleId }: TestSpecification): boolean {
  return long.some((part) => moduleId.includes(part));
}
