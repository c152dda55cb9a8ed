import { expect, test, vi } from 'vitest';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { RecentRoutes } from './recent-routes.ts';

test('a target is forgotten ten seconds after it last had a route, and the table is then written again', async () => {
  const clock = new VirtualClock();
  const again = vi.fn();
  const recent = new RecentRoutes(clock, again);
  for (let round = 0; round < 2; round++) {
    recent.note(new Set(['old']));
    recent.note(new Set(['new']));
    await clock.advance(9_999);
    recent.note(new Set(['new']));
    expect(recent.targets).toEqual(new Set(['old', 'new']));
  }
  again.mockClear();
  await clock.advance(1);
  expect(recent.targets).toEqual(new Set(['new']));
  expect(again).toHaveBeenCalled();
});
