import { expect, test } from 'vitest';
import { explainFailure } from './reason.ts';

const reason = 'the task closed the connection without an answer';
const upload = { at: 0, durationMs: 40_000, reason };
const stopped = { stopAskedAt: 10_000, endedAt: 40_200, serviceLabels: {} };

test.each([
  ['30s', stopped],
  ['30s', { ...stopped, endedAt: undefined }],
  ['5s', { ...stopped, stopAskedAt: 35_000, serviceLabels: { 'tscluster.drain-timeout': '5s' } }],
])('an upload that a stop has cut names the drain timeout of %s', (timeout, task) => {
  expect(explainFailure(upload, task)).toBe(
    `the request outlasted the drain timeout (${timeout}) of a planned stop; then ${reason}`,
  );
  expect(explainFailure({ ...upload, reason: undefined }, task)).toBeUndefined();
});

test.each([
  ['still runs', { serviceLabels: {} }],
  ['is deleted', undefined],
  ['has crashed', { ...stopped, stopAskedAt: 40_200, serviceLabels: { 'tscluster.drain-timeout': '0s' } }],
  ['has crashed during its drain', { ...stopped, stopAskedAt: 30_000 }],
  ['was stopped later', { ...stopped, stopAskedAt: 60_000, endedAt: 95_000 }],
])("the proxy's reason stays if the task %s", (_, task) => {
  expect(explainFailure(upload, task)).toBe(reason);
});
