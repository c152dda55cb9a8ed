import { expect, test } from 'vitest';
import { network, sandbox } from '../dns/testing/state.ts';
import { startInLinkOrder } from './link-order.ts';

test('networks of one container take turns by name, also after a failure, and others do not wait', async () => {
  const story: string[] = [];
  const networks = ['c', 'b', 'a', 'alone'].map((id) => network(id, []));
  const sandboxes = [sandbox('1', '', ['c', 'a']), sandbox('2', '', ['a', 'b']), sandbox('3', '', ['b', 'c'])];
  const started = startInLinkOrder(networks, sandboxes, async ({ id }) => {
    story.push(`+${id}`);
    await Promise.resolve();
    story.push(`-${id}`);
    if (id === 'a') throw new Error('broken');
  });
  await Promise.allSettled(started.values());
  expect(story.filter((step) => !step.endsWith('alone')).join(' ')).toBe('+a -a +b -b +c -c');
  expect(story.indexOf('+alone')).toBeLessThan(story.indexOf('-a'));
  await expect(started.get('a')).rejects.toThrow('broken');
});
