import { relative } from 'node:path';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { findOwnLimitMs } from './time-limits.ts';

/**
 * Starts the files with a time limit of their own first, since one that began last would leave the other
 * workers idle. The rest follow in the order of the configuration's projects, and then by size.
 */
export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const { projects, config } = this.ctx;
    const rank = ({ moduleId, project }: TestSpecification): number =>
      projects.indexOf(project) + (findOwnLimitMs(relative(config.root, moduleId)) === undefined ? projects.length : 0);
    const ranks = new Map(files.map((file) => [file, rank(file)]));
    return (await super.sort(files)).toSorted((first, second) => (ranks.get(first) ?? 0) - (ranks.get(second) ?? 0));
  }
}
