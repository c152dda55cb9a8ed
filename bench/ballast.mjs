/**
 * Loaded into the daemons by delay.ts: makes them as large as a manager with a large store, and
 * notes how long their event loops stand still. SIGUSR2 writes that to a file, and begins anew.
 */
import { renameSync, writeFileSync } from 'node:fs';
import { monitorEventLoopDelay } from 'node:perf_hooks';

const megabytes = Number(process.env.BALLAST_MB);
globalThis.ballast = Array.from({ length: megabytes }, () => Buffer.alloc(1e6, 1));
const resolution = 5;
const delay = monitorEventLoopDelay({ resolution });
delay.enable();
process.on('SIGUSR2', () => {
  const path = `${process.env.PROBE_DIR}/${process.pid}`;
  const ms = [delay.percentile(50), delay.percentile(99), delay.max].map((ns) => ns / 1e6 - resolution);
  writeFileSync(`${path}.new`, JSON.stringify(ms));
  renameSync(`${path}.new`, path);
  delay.reset();
});
