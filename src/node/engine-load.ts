/** Adapts the JavaScript engine to the daemon's load. */
import type { Cancel, Clock } from '../lib/clock.ts';

export interface Engine {
  /** How long the event loop has worked since the process started, in ms. */
  busyMs(): number;
  /** While it is on, the garbage collector shrinks a heap that has grown. */
  saveMemory(isOn: boolean): void;
  /** While it is on, the compiler optimises warm code. Otherwise it waits until code is hot. */
  optimiseEagerly(isOn: boolean): void;
}

const periodMs = 10_000;
/** A period with more work than this is a load. */
const busyMsMax = periodMs / 40;
/** V8 decides every 8 s whether to shrink its heap. */
const savingPeriods = 2;
const windowMs = 1_000;
/** A deployment alone stays well below this. */
const busyCommitsMin = 30;

/** Call `onCommit` for each entry that the store applies. */
export function followLoad(clock: Clock, engine: Engine): { readonly onCommit: () => void; readonly stop: Cancel } {
  const shrinker = shrinkWhenIdle(clock, engine);
  const writes = detectWriteStream(clock, (isOn) => {
    // A daemon that mostly waits, e.g. for containers, would spend more on the compiler than the
    // faster code saves.
    engine.optimiseEagerly(isOn);
    if (isOn) shrinker.interrupt();
  });
  return {
    onCommit: writes.onCommit,
    stop() {
      shrinker.stop();
      writes.stop();
    },
  };
}

/**
 * Gives memory back soon after a load. By itself, V8 takes up to 100 s to notice that the load is
 * over. A forced collection would stop the process; this one runs in small steps.
 */
function shrinkWhenIdle(clock: Clock, engine: Engine) {
  let busyMs = 0;
  let idlePeriods = 0;
  let isSaving = false;
  const setIdlePeriods = (count: number) => {
    idlePeriods = count;
    const shouldSave = count >= 1 && count <= savingPeriods;
    if (shouldSave !== isSaving) engine.saveMemory(shouldSave);
    isSaving = shouldSave;
  };
  const check = () => {
    const before = busyMs;
    busyMs = engine.busyMs();
    setIdlePeriods(busyMs - before > busyMsMax ? 0 : idlePeriods + 1);
    cancel = clock.timer(periodMs, check);
  };
  let cancel = clock.timer(periodMs, check);
  // Saving memory slows a load down, and the next check may be a whole period away.
  return { interrupt: () => setIdlePeriods(0), stop: () => cancel() };
}

/** Calls `onStream` with true in each second of many commits, and with false after one of few. */
function detectWriteStream(clock: Clock, onStream: (isOn: boolean) => void) {
  let commits = 0;
  let cancel: Cancel | undefined;
  const endWindow = () => {
    const wasBusy = commits >= busyCommitsMin;
    commits = 0;
    cancel = wasBusy ? clock.timer(windowMs, endWindow) : undefined;
    if (!wasBusy) onStream(false);
  };
  onStream(false);
  return {
    onCommit: () => {
      cancel ??= clock.timer(windowMs, endWindow);
      if (++commits === busyCommitsMin) onStream(true);
    },
    stop: () => cancel?.(),
  };
}
