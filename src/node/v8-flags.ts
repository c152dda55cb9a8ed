/** V8's settings for the daemon. `design/performance.md` has the measurements behind them. */
import { performance } from 'node:perf_hooks';
import { setFlagsFromString } from 'node:v8';
import type { Engine } from './engine-load.ts';

/** Later versions have a cheap compiler for warm code, and warn of the flags for ticks. */
const countsTicks = process.versions.node.startsWith('20.');

/** Tunes V8 for the daemon. Call it before the daemon's modules load. */
export function tuneV8(): void {
  // Less inlining saves a sixth of the compiler's time while containers are created.
  setFlagsFromString('--max-inlined-bytecode-size-cumulative=300');
  // Otherwise an idle daemon forgets its compiled code, and compiles it again for each deployment.
  setFlagsFromString('--no-flush-bytecode');
  // Little survives a minor collection, so waking other threads costs more than they save.
  setFlagsFromString('--no-parallel-scavenge');
  // A function earns a tick towards optimisation per this many bytes of bytecode that it runs. With
  // the default, eight times as many, code that runs once per write waits for a thousand writes. A
  // function keeps the budget it has, so this cannot wait until the load comes.
  if (countsTicks) setFlagsFromString('--interrupt-budget=8448');
  v8Engine.optimiseEagerly(false);
}

let isEager: boolean | undefined;

export const v8Engine: Engine = {
  busyMs: () => performance.eventLoopUtilization().active,
  saveMemory: (isOn) => setFlagsFromString(isOn ? '--optimize-for-size' : '--no-optimize-for-size'),
  optimiseEagerly(isOn) {
    if (isOn === isEager || !countsTicks) return;
    isEager = isOn;
    setFlagsFromString(`--ticks-before-optimization=${isOn ? 1 : 160}`);
    setFlagsFromString(`--max-bytecode-size-for-early-opt=${isOn ? 81 : 0}`);
  },
};
