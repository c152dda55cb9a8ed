/**
 * delay.ts loads this into the daemons. It makes them as large as a manager with a large store, and
 * records how late a timer fires: in all, and without the time in which the thread waited for a
 * processor. SIGUSR2 writes both to a file and starts anew.
 */
import { openSync, readSync, renameSync, writeFileSync } from 'node:fs';

// Small objects, which the garbage collector has to visit like those of a store.
const ballast = [];
globalThis.ballast = ballast;
while (process.memoryUsage().heapUsed < Number(process.env.BALLAST_MB) * 1e6)
  ballast.push(Array.from({ length: 10_000 }, (_, at) => ({ id: `task-${at}`, status: { at }, ports: [at] })));
const periodMs = 10;
const schedstat = openSync('/proc/thread-self/schedstat');
const text = Buffer.alloc(80);

/** Reads again if the thread lost its processor between the two values. */
function sample() {
  const atMs = performance.now();
  const [, waitedNs] = text.toString('latin1', 0, readSync(schedstat, text, 0, text.length, 0)).split(' ');
  return performance.now() - atMs > 1 ? sample() : { atMs, waitedMs: waitedNs / 1e6 };
}

const late = [];
const own = [];
let last = sample();
setInterval(() => {
  const now = sample();
  late.push(Math.max(0, now.atMs - last.atMs - periodMs));
  own.push(Math.max(0, late.at(-1) - (now.waitedMs - last.waitedMs)));
  last = now;
}, periodMs).unref();

process.on('SIGUSR2', () => {
  const path = `${process.env.PROBE_DIR}/${process.pid}`;
  const sorted = [late, own].map((values) => values.splice(0).sort((a, b) => a - b));
  const ms = sorted.flatMap((values) => [values[Math.floor(values.length * 0.99)], values.at(-1)]);
  writeFileSync(`${path}.new`, JSON.stringify(ms));
  renameSync(`${path}.new`, path);
});
