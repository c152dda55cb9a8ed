/** A few lists against the last release. `npm run compare` plays any range. */
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { installedPath } from '../../../src/lib/installation.ts';
import { commitOf, hasPreviousCommit, lastRelease } from '../../e2e/previous-version.ts';
import { isAll } from '../../support/tier.ts';
import { acceptedKinds } from './accepted.ts';
import { Build } from './build.ts';
import { compareList, describeComparison } from './compare.ts';
import { drawList } from './draw.ts';

const seeds = [1, 2, 30, 216, 267];

describe.skipIf(!hasPreviousCommit(lastRelease))('against the last release', () => {
  let builds: [Build, Build];

  beforeAll(async () => {
    builds = await Promise.all([Build.prepare(lastRelease), Build.prepare()]);
  });
  afterAll(() => builds?.forEach((build) => build.close()));

  test.each(seeds)('list %i ends no worse, and not otherwise', async (seed) => {
    const comparison = await compareList(drawList(seed), builds, acceptedKinds);
    expect([comparison.open, comparison.candidate.failure], describeComparison(comparison)).toEqual([[], undefined]);
  });

  test('a list ends as it did before, whatever its process has played since', async () => {
    const remembered = await builds[1].findEnding(drawList(seeds[0]));
    expect((await builds[1].play(drawList(seeds[0]))).ending).toEqual(remembered);
  });
});

if (isAll)
  test.skipIf(!hasPreviousCommit(commitOf['0.6.0']))('two lists find what 0.7.0 does worse than 0.6.0', async () => {
    const builds = await Promise.all([Build.prepare(commitOf['0.6.0']), Build.prepare(commitOf['0.7.0'])]);
    onTestFinished(() => builds.forEach((build) => build.close()));
    const findLosses = async (seed: number) => (await compareList(drawList(seed), builds, [])).open;
    // A migration that was taken back goes on.
    expect(await findLosses(216)).toMatchObject([{ kind: 'harm', subject: 'migration that nobody needs' }]);
    // A rollback brings a revoked password back.
    expect(await findLosses(267)).toContainEqual(expect.objectContaining({ kind: 'down', subject: 'web' }));
  });

test('the changelog names each accepted kind of difference among the changes since the last release', () => {
  const sections = readFileSync(installedPath('CHANGELOG.md'), 'utf8').split(/^## /m);
  const newest = sections[1].replaceAll(/\s+/g, ' ');
  expect(acceptedKinds.filter(({ changelog }) => !newest.includes(changelog)).map(({ name }) => name)).toEqual([]);
});
