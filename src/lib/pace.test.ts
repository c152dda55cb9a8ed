import { expect, test } from 'vitest';
import { Pace, stepsPerTurn } from './pace.ts';
import { VirtualClock } from './testing/virtual-clock.ts';

test('a turn is full after its steps, and a pause begins a new one', async () => {
  const clock = new VirtualClock();
  const pace = new Pace(clock);
  expect([pace.spend(stepsPerTurn - 1), pace.spend()]).toEqual([false, true]);
  await clock.settle(pace.pause());
  expect(pace.spend()).toBe(false);
});

test('other work runs between the turns, and items that it adds are not visited', async () => {
  const clock = new VirtualClock();
  const items = new Set(['a', 'b', 'c']);
  const order: string[] = [];
  clock.defer(() => {
    order.push('other');
    items.add('d');
  });
  await clock.settle(new Pace(clock).each(items, (item) => order.push(item), stepsPerTurn / 2));
  expect(order).toEqual(['a', 'b', 'other', 'c']);
});
