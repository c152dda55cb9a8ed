/** Adapts the JavaScript engine to the daemon's load. */
import type { Cancel, Clock } from '../lib/clock.ts';

export interface Engine {
  /** How long the event loop has worked since the process started, in ms. */
  busyMs(): number;
  /** The processor time of this process, in ms. Unlike `busyMs`, it leaves out waits for a core. */
  cpuMs(): number;
  /** While it is on, the garbage collector shrinks a heap that has grown. */
  saveMemory(isOn: boolean): void;
  /** While it is on, the compiler optimises warm code. Otherwise it waits until code is hot. */
  optimiseEagerly(isOn: boolean): void;
  /** Calls `handle` after garbage collections: often under load, and seldom at rest. */
  onCollection(handle: () => void): Cancel;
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

/** The shortest time over which the load is judged. */
const windowMs = 500;
/** The share of a core that a busy daemon takes. */
const busyShare = 0.25;

/**
 * Optimises code only under load, where it makes requests faster. A daemon that mostly waits, e.g.
 * for containers, would spend more on the compiler than the faster code saves.
 */
export function optimiseWhenBusy(clock: Clock, engine: Omit<Engine, 'busyMs' | 'saveMemory'>): Cancel {
  let since = { atMs: clock.monotonic(), cpuMs: engine.cpuMs() };
  let wasBusy: boolean | undefined;
  let cancelCheck = () => {};
  const check = () => {
    const now = { atMs: clock.monotonic(), cpuMs: engine.cpuMs() };
    if (now.atMs - since.atMs < windowMs) return;
    const isBusy = now.cpuMs - since.cpuMs > busyShare * (now.atMs - since.atMs);
    if (isBusy !== wasBusy) engine.optimiseEagerly(isBusy);
    wasBusy = isBusy;
    since = now;
    cancelCheck();
    // No collection may follow the end of a load. At rest, no timer wakes the daemon.
    if (isBusy) cancelCheck = clock.timer(2 * windowMs, check);
  };
  const stopListening = engine.onCollection(check);
  return () => {
    stopListening();
    cancelCheck();
  };
}
