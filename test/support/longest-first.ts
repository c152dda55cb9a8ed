import { BaseSequencer, type TestSpecification } from 'vitest/node';

/** The files that take minutes. One of them that began last would leave the other workers idle. */
const long = /test\/(apps\/|sim\/seeds|releases\/|e2e\/(backups|cluster|data-path|doctor|networks|ssh|upgrade|week)\.)/;

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    return [...sorted.filter(isLong), ...sorted.filter((file) => !isLong(file))];
  }
}

function isLong({ moduleId }: TestSpecification): boolean {
  return long.test(moduleId);
}
