import { expect, test } from 'vitest';
import { drawNewSeeds, parseSeeds } from '../sim/seed-range.ts';

test('each release has 1,000 seeds of its own, which its candidates share', () => {
  const seeds = ['0.7.0', '0.7.1', '0.8.0', '0.70.0', '1.0.0'].flatMap((version) =>
    parseSeeds(drawNewSeeds(version, '1000')),
  );
  expect(new Set(seeds).size).toBe(5_000);
  expect(drawNewSeeds('0.7.0-rc.1', '300')).toBe('7000000..7000299');
  expect(() => drawNewSeeds('0.7.0', '1001')).toThrow('from 1 to 1000');
});
