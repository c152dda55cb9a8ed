/**
 * Preloaded into `tscluster dev`. It answers each connection to the socket in `WIDE_PROBE` with a
 * `Reading`. The packaged Node.js runs this file as it is, so it imports nothing of the project.
 */
import { createServer } from 'node:net';

export interface Reading {
  /** The CPU time of all threads since the start. */
  readonly cpuMs: number;
  /** The most CPU time that one turn of the event loop has taken since the last reading. */
  readonly pauseMs: number;
  /** The time since the start in which the event loop had work, and the time in which it had none. */
  readonly activeMs: number;
  readonly idleMs: number;
}

/** Shorter turns count together, so a pause is too long by at most this. */
const resolutionMs = 5;

let turnBeganMs = 0;
let pauseMs = 0;

function addUp({ user, system }: NodeJS.CpuUsage): number {
  return (user + system) / 1000;
}

function endTurn(): void {
  const nowMs = addUp(process.threadCpuUsage());
  pauseMs = Math.max(pauseMs, nowMs - turnBeganMs);
  turnBeganMs = nowMs;
}

function takeReading(): Reading {
  endTurn();
  const { active, idle } = performance.eventLoopUtilization();
  const reading = { cpuMs: addUp(process.cpuUsage()), pauseMs, activeMs: active, idleMs: idle };
  pauseMs = 0;
  return reading;
}

setInterval(endTurn, resolutionMs).unref();
createServer((socket) => socket.end(JSON.stringify(takeReading())))
  .listen(process.env['WIDE_PROBE'])
  .unref();
