import { expect, test } from 'vitest';
import { limitWarnings } from './host.ts';

test('a host with swap that limits do not cover gets a warning', () => {
  const [swap, none] = ['SwapTotal:  524284 kB\n', 'SwapTotal:       0 kB\n'];
  expect(limitWarnings({ swapAccounting: false }, swap)).toEqual([expect.stringContaining('swapaccount=1')]);
  expect(limitWarnings({ swapAccounting: false }, none)).toEqual([]);
  expect(limitWarnings({ swapAccounting: true }, swap)).toEqual([]);
});
