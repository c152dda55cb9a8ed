import type { Cancel, Clock } from '../lib/clock.ts';

export interface Engine {
  /** How long the event loop has worked since the process started, in ms. */
  busyMs(): number;
  /** While it is on, the garbage collector shrinks a heap that has grown. */
  saveMemory(isOn: boolean): void;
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
export function shrinkWhenIdle(clock: Clock, engine: Engine): Cancel {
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
