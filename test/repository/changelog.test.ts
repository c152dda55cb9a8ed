/** A step of the changelog is something that an owner must do or check before an upgrade. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { isNewer } from '../../src/cli/install/plan.ts';
import { lastReleaseWithoutRows, upgradeSteps } from '../../src/cli/install/upgrade-steps.ts';
import { installedPath } from '../../src/lib/installation.ts';

const stepsMax = 8;

/** Reads the items under "What you must do" of the releases that the table has, without their markup. */
function readSteps(): readonly { readonly release: string; readonly text: string }[] {
  const sections = readFileSync(installedPath('CHANGELOG.md'), 'utf8').split(/^## /m).slice(1);
  return sections.flatMap((section) => {
    const [release] = section.split('\n');
    if (!isNewer(release, lastReleaseWithoutRows)) return [];
    const list = section.split(/^### /m).find((part) => part.startsWith('What you must do')) ?? '';
    const items = list.split(/^\s*(?:[-*]|\d+\.) /m).slice(1);
    return items.map((item) => ({ release, text: removeMarkup(item) }));
  });
}

function removeMarkup(item: string): string {
  return item
    .replaceAll(/\[([^\]]*)\]\([^)]*\)/g, '$1')
    .replaceAll('**', '')
    .replaceAll('`', '"')
    .replaceAll(/\s+/g, ' ')
    .trim();
}

test(`a release has at most ${stepsMax} steps`, () => {
  const releases = Map.groupBy(readSteps(), ({ release }) => release);
  expect(releases.size).toBeGreaterThan(0);
  for (const [release, steps] of releases) expect(steps.length, release).toBeLessThanOrEqual(stepsMax);
});

test('the steps are the rows of the table that install prints', () => {
  expect(readSteps()).toEqual(upgradeSteps.map(({ release, text }) => ({ release, text })));
});

test('a step has one or two sentences', () => {
  expect(upgradeSteps.filter(({ text }) => text.split(/\. (?=[A-Z"])/).length > 2)).toEqual([]);
});

test('a step that the cluster cannot test says that it depends on files', () => {
  const untested = upgradeSteps.filter((step) => (step.concernsService ?? step.concernsCluster) === undefined);
  expect(untested.filter(({ text }) => !/\bfiles?\b/.test(text))).toEqual([]);
});
