import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { shrinkHeapWhenIdle } from './idle-heap.ts';

const minuteMs = 60_000;
const getRetainedBytes = 30e6;

/** A daemon whose heap has garbage, on a host that collects `bytesPerMs`. */
function start(bytesPerMs = 500_000) {
  const host = { bytes: 40e6, busyMs: 0, probes: 0, inSteps: 0, trims: 0, canTrim: true, pausesMs: [] as number[] };
  const logged: unknown[] = [];
  const log = { ...silentLog, info: (_text: string, fields: unknown) => void logged.push(fields) };
  const virtual = new VirtualClock();
  const clock = Object.assign(virtual, { idleMs: () => virtual.monotonic() - host.busyMs });
  const stop = shrinkHeapWhenIdle(clock, log, {
    measureBytes: () => host.bytes,
    measureSpeed: () => (host.probes++, bytesPerMs),
    collect() {
      host.pausesMs.push(host.bytes / bytesPerMs);
      host.bytes = getRetainedBytes;
    },
    collectInSteps: () => void host.inSteps++,
    trim() {
      host.trims++;
      if (!host.canTrim) throw new Error('no glibc');
    },
  });
  return { host, clock, stop, logged };
}

test('a daemon at rest collects once, and again only after its heap has grown', async () => {
  const { host, clock, stop } = start();
  await clock.advance(10 * minuteMs);
  expect(host).toMatchObject({ bytes: getRetainedBytes, pausesMs: [80] });
  host.bytes += 3e6;
  await clock.advance(minuteMs);
  expect(host.pausesMs).toHaveLength(1);
  host.bytes += 3e6;
  await clock.advance(minuteMs);
  expect(host.pausesMs).toHaveLength(2);
  stop();
  host.bytes += 10e6;
  await clock.advance(minuteMs);
  expect(host.pausesMs).toHaveLength(2);
});

test('a busy daemon collects only once it is at rest', async () => {
  const { host, clock } = start();
  for (let second = 0; second < 300; second++) {
    host.busyMs += 200;
    await clock.advance(1000);
  }
  expect(host).toMatchObject({ probes: 0, trims: 0, pausesMs: [] });
  await clock.advance(minuteMs);
  expect(host.bytes).toBe(getRetainedBytes);
});

test('a slower host collects only smaller heaps', async () => {
  const pausesMs = [];
  for (const slowdown of [1, 2, 3, 5, 10, 50]) {
    const { host, clock } = start(500_000 / slowdown);
    for (const bytes of [40e6, 60e6, 100e6, 200e6, 1000e6]) {
      host.bytes = bytes;
      await clock.advance(minuteMs);
    }
    pausesMs.push(...host.pausesMs);
  }
  expect(pausesMs).toEqual([80, 120, 200, 160, 240, 240]);
});

test('a host that is too slow is probed, and collects in steps, once for each growth of the heap', async () => {
  const { host, clock } = start(50_000);
  await clock.advance(60 * minuteMs);
  expect(host).toMatchObject({ probes: 1, inSteps: 1, trims: 120, pausesMs: [] });
});

test('a daemon that cannot trim says so once, and goes on collecting', async () => {
  const { host, clock, logged } = start();
  host.canTrim = false;
  await clock.advance(10 * minuteMs);
  host.bytes += 10e6;
  await clock.advance(minuteMs);
  expect(host.pausesMs).toHaveLength(2);
  expect([host.trims, logged]).toEqual([1, [{ reason: 'no glibc' }]]);
});

/**
 * Leaves garbage in the old generation, and prints what a collection frees and what steady work then
 * adds. Also prints the work of a collection and of the probe, by a clock of CPU time, which other
 * processes do not slow down.
 */
const program = `
const { tuneV8 } = await import(${JSON.stringify(new URL('v8-flags.ts', import.meta.url))});
const { realHeap } = await import(${JSON.stringify(new URL('idle-heap.ts', import.meta.url))});
const { realClock } = await import(${JSON.stringify(new URL('../../lib/real.ts', import.meta.url))});
tuneV8();
realClock.monotonic = () => (process.cpuUsage().user + process.cpuUsage().system) / 1000;
const tasks = [];
for (let slot = 0; slot < 300_000; slot++) tasks.push({ slot, spec: [{ slot }] });
realHeap.collect();
const before = realHeap.measureBytes();
const predictedMs = before / realHeap.measureSpeed();
const began = realClock.monotonic();
realHeap.collect();
const takenMs = realClock.monotonic() - began;
tasks.length = 1000;
realHeap.collect();
const atRest = realHeap.measureBytes();
for (let line = 0; line < 2_000_000; line++) tasks[line % 1000] = { line, text: [line] };
const grownBytes = realHeap.measureBytes() - atRest;
process.stdout.write(JSON.stringify({ freedBytes: before - atRest, grownBytes, share: takenMs / predictedMs }));`;

test("with the daemon's flags, a collection gives old garbage back, and the probe predicts its work", async () => {
  const args = ['--input-type=module', '-e', program];
  const { freedBytes, grownBytes, share } = JSON.parse((await promisify(execFile)(process.execPath, args)).stdout);
  expect(freedBytes).toBeGreaterThan(15e6);
  // Short-lived garbage, such as lines of logs, would otherwise cause a collection at every look.
  expect(grownBytes).toBeLessThan(2e6);
  // A ratio on one host, so its speed does not matter.
  expect(share).toBeLessThan(10);
});

/** Frees all but every tenth of many buffers, and prints what a trim then gives back. */
const trimming = `
const { realHeap } = await import(${JSON.stringify(new URL('idle-heap.ts', import.meta.url))});
realHeap.trim();
let buffers = Array.from({ length: 2000 }, () => Buffer.alloc(32_768, 1));
buffers = buffers.filter((_, at) => at % 10 === 9);
realHeap.collect();
const before = process.memoryUsage.rss();
realHeap.trim();
process.stdout.write(String(before - process.memoryUsage.rss()));
realHeap.collectInSteps();`;

function runTrimming(...flags: string[]) {
  const collecting = ['--expose-gc', '--no-concurrent-array-buffer-sweeping'];
  return promisify(execFile)(process.execPath, [...collecting, ...flags, '--input-type=module', '-e', trimming]);
}

// Other C libraries have no `malloc_trim`.
if (process.report.getReport().header.glibcVersionRuntime !== undefined) {
  test("a trim gives back what lies between malloc's blocks, and the daemon's flag silences Node.js", async () => {
    const { stdout, stderr } = await runTrimming('--disable-warning=ExperimentalWarning');
    expect(Number(stdout)).toBeGreaterThan(30e6);
    expect(stderr).toBe('');
  });
}

test('a trim names the reason if Node.js has no node:ffi', async () => {
  await expect(runTrimming('--no-experimental-ffi')).rejects.toThrow('Error: this Node.js runs without node:ffi');
});
