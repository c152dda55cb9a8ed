import { expect, test } from 'vitest';
import type { Kernel } from '../kernel/kernel.ts';
import { emptyNamespace } from '../kernel/state.ts';
import type { NetworkPlan } from './plan.ts';
import { applyPlan, type Observed } from './sync.ts';

test('an entry that the kernel refuses delays no other, and is reported', async () => {
  const done: string[] = [];
  /** Runs its lines as iproute2 does. */
  const change: Kernel['change'] = async (_program, args, input = '') => {
    let refused = false;
    for (const line of input.trim().split('\n')) {
      if (!line.includes('bad')) done.push(line);
      else if (args.includes('-force')) refused = true;
      else throw new Error('refused');
    }
    if (refused) throw new Error('refused');
    return '';
  };
  const holding = (...names: string[]) => ({
    ...emptyNamespace,
    entries: new Map(names.map((name) => [`fdb ${name} dev vx self`, ''])),
  });
  const plan = { netns: 'n', vxlan: { name: 'vx' }, ports: [], tables: [], state: holding('one', 'bad', 'two') };
  const observed = { state: holding('old'), tables: { write: async () => {} } } as unknown as Observed;
  await expect(applyPlan({ change } as Kernel, plan as unknown as NetworkPlan, observed)).rejects.toThrow('refused');
  expect(done).toEqual(['one', 'two', 'old'].map((name) => expect.stringContaining(` ${name} `)));
});
