/** A few lists against the last release. `npm run compare` plays any range. */
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { installedPath } from '../../../src/lib/installation.ts';
import { hasPreviousCommit, lastRelease } from '../../e2e/previous-version.ts';
import { acceptedKinds } from './accepted.ts';
import { Build } from './build.ts';
import { compareList, describeComparison } from './compare.ts';
import { drawList } from './draw.ts';

const seeds = [1, 2, 30, 216, 267, 9000471];

describe.skipIf(!hasPreviousCommit(lastRelease))('against the last release', () => {
  let builds: [Build, Build];

  beforeAll(async () => {
    builds = await Promise.all([Build.prepare(lastRelease), Build.prepare()]);
  });
  afterAll(() => builds?.forEach((build) => build.close()));

  test.each(seeds)('list %i ends no worse and not otherwise, and passes the checks', async (seed) => {
    const comparison = await compareList(drawList(seed), builds, acceptedKinds);
    expect([...comparison.open, ...comparison.findings], describeComparison(comparison)).toEqual([]);
  });

  test('a list ends as it did before, whatever its process has played since', async () => {
    const remembered = await builds[1].findEnding(drawList(seeds[0]));
    expect((await builds[1].play(drawList(seeds[0]))).ending).toEqual(remembered);
  });
});

test('the changelog names each accepted kind of difference among the changes since the last release', () => {
  const sections = readFileSync(installedPath('CHANGELOG.md'), 'utf8').split(/^## /m);
  const newest = sections[1].replaceAll(/\s+/g, ' ');
  expect(acceptedKinds.filter(({ changelog }) => !newest.includes(changelog)).map(({ name }) => name)).toEqual([]);
});
