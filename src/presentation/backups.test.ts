import { expect, test } from 'vitest';
import { rateRun } from './backups.ts';

test('only a complete run is green', () => {
  const runs = [{ Failed: 0 }, { Failed: 0, Removed: { Volumes: 1, Images: false } }, { Failed: 1 }];
  expect(runs.map(rateRun)).toEqual(['ok', 'idle', 'warning']);
});
