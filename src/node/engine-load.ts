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

/**
 * Gives memory back soon after a load. By itself, V8 takes up to 100 s to notice that the load is
 * over. A forced collection would stop the process; this one runs in small steps.
 */
export function shrinkWhenIdle(clock: Clock, engine: Pick<Engine, 'busyMs' | 'saveMemory'>): Cancel {
  let busyMs = 0;
  let idlePeriods = 0;
  let isSaving = false;
  const check = () => {
    const before = busyMs;
    busyMs = engine.busyMs();
    idlePeriods = busyMs - before > busyMsMax ? 0 : idlePeriods + 1;
    const shouldSave = idlePeriods >= 1 && idlePeriods <= savingPeriods;
    if (shouldSave !== isSaving) engine.saveMemory(shouldSave);
    isSaving = shouldSave;
    cancel = clock.timer(periodMs, check);
  };
  let cancel = clock.timer(periodMs, check);
  return () => cancel();
}

const windowMs = 1_000;
/** A deployment alone stays well below this. */
const busyCommitsMin = 30;

/**
 * Optimises code early only under a stream of writes, which that makes faster. A daemon that mostly
 * waits, e.g. for containers, would spend more on the compiler than the faster code saves.
 */
export function optimiseWhenBusy(clock: Clock, engine: Pick<Engine, 'optimiseEagerly'>) {
  let commits = 0;
  let cancel: Cancel | undefined;
  const endWindow = () => {
    const wasBusy = commits >= busyCommitsMin;
    commits = 0;
    cancel = wasBusy ? clock.timer(windowMs, endWindow) : undefined;
    if (!wasBusy) engine.optimiseEagerly(false);
  };
  engine.optimiseEagerly(false);
  return {
    onCommit: () => {
      cancel ??= clock.timer(windowMs, endWindow);
      if (++commits === busyCommitsMin) engine.optimiseEagerly(true);
    },
    stop: () => cancel?.(),
  };
}
