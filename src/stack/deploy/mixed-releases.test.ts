import { expect, test } from 'vitest';
import { warnOfMixedReleases } from './mixed-releases.ts';

/** A revision that no deploy of ours has made has only its time. */
function makeService(name, times, runs) {
  const history = times.map((ms, at) => ({
    Revision: at + 1,
    Since: new Date(ms).toISOString(),
    Spec: { Labels: {} },
  }));
  return { name, history: history.toReversed(), runs: history[runs - 1], before: times.length - 1 };
}

test.each([2_000, 60_000])('deploys without numbers are told apart if %i ms lie between them', (gapMs) => {
  const api = makeService('api', [0, gapMs, 2 * gapMs], 1);
  const makeWeb = (runs) => makeService('web', [100, gapMs + 100, 2 * gapMs + 100], runs);
  expect(warnOfMixedReleases([api, makeWeb(1)])).toEqual([]);
  expect(warnOfMixedReleases([api, makeService('db', [50], 1)])).toEqual([]);
  expect(warnOfMixedReleases([api, makeWeb(2)])).toEqual([
    expect.stringMatching(/^api will run an earlier release than web,/),
  ]);
});
