import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

/** Passes 200 MB on, as a leader does in a move, and prints the most that buffers took. */
const relay = `
const { stream } = (await import(${JSON.stringify(new URL('services.ts', import.meta.url))})).managerMethods;
const { getHeapStatistics } = await import('node:v8');
const before = getHeapStatistics().external_memory;
let peak = 0;
for (let chunk = 0; chunk < 3200; chunk++) {
  stream.responseSerialize(stream.requestDeserialize(Buffer.alloc(65536)));
  peak = Math.max(peak, getHeapStatistics().external_memory - before);
}
process.stdout.write(String(peak));`;

async function peakBytes(...flags: string[]): Promise<number> {
  const args = [...flags, '--single-threaded-gc', '--input-type=module', '-e', relay];
  return Number((await promisify(execFile)(process.execPath, args)).stdout);
}

test("without the forced collection, a transfer takes several times as much of a daemon's memory", async () => {
  expect(await peakBytes('--expose-gc')).toBeLessThan(6e6);
  // If this fails, V8 frees buffers early by itself, and `free-buffers.ts` can go.
  expect(await peakBytes()).toBeGreaterThan(20e6);
});
