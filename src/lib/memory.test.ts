import { expect, onTestFinished, test, vi } from 'vitest';
import { measureMemory } from './memory.ts';

test('without /proc, the memory is the peak, in bytes', () => {
  onTestFinished(() => void vi.restoreAllMocks());
  const rss = vi.spyOn(process.memoryUsage, 'rss').mockReturnValue(50_000_000);
  vi.spyOn(process, 'resourceUsage').mockReturnValue({ maxRSS: 60_000 });
  expect(measureMemory()).toBe(50_000_000);
  rss.mockImplementation(() => {
    throw new Error('ENOENT: no such file or directory, uv_resident_set_memory');
  });
  expect(measureMemory()).toBe(61_440_000);
});
