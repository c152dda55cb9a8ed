/**
 * Generates load from this process's network namespace. The first line of standard input lists the
 * lanes, and each further line starts a phase. At EOF it reports the failed and slow requests. It
 * prints a phase's name once every lane has completed a request begun in that phase. Plain
 * JavaScript: see probe.mjs.
 */
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import { askDns, askHttp } from './ask.mjs';

/** Keeps the load from starving the system under test. */
const pauseMs = 20;
/** The request timeout, generous enough for a busy machine. */
const limitMs = 30_000;
const slowMs = 900;
/** Only slow answers have a limit: a failure must never go uncounted. */
const slowMax = 200;

let phase = '';
let ended = false;
/** Lanes that have not completed a request in this phase yet. */
let waiting = new Set();
const failed = [];
const slow = [];

/** Sends one request. Returns a description of the failure, or undefined on success. */
async function ask(lane) {
  if (lane.kind === 'dns') {
    const answer = await askDns({ name: lane.name, type: 'A', limitMs });
    return String(answer) === String(lane.expected) ? undefined : `${lane.name}: ${JSON.stringify(answer)}`;
  }
  let { host } = lane;
  if (lane.name !== undefined) {
    const found = await askDns({ name: lane.name, type: 'A', limitMs });
    if (!Array.isArray(found) || found[0] === undefined) return `${lane.name}: ${JSON.stringify(found)}`;
    host = found[0];
  }
  const answer = await askHttp({ host, port: lane.port, limitMs });
  return /^[0-9a-z]{12} /.test(answer) ? undefined : `${host}:${lane.port}: ${answer}`;
}

async function run(lane) {
  while (!ended) {
    const [during, at] = [phase, Date.now()];
    const error = await ask(lane);
    const ms = Date.now() - at;
    if (error !== undefined) failed.push({ phase: during, at, ms, error });
    else if (ms > slowMs && slow.length < slowMax) slow.push({ phase: during, at, ms });
    if (during === phase && waiting.delete(lane) && waiting.size === 0) process.stdout.write(`${phase}\n`);
    await pause(pauseMs);
  }
}

let lanes;
let running = [];
for await (const line of createInterface({ input: process.stdin })) {
  if (lanes === undefined) {
    lanes = JSON.parse(line);
    continue;
  }
  phase = line;
  waiting = new Set(lanes);
  if (running.length === 0) running = lanes.map(run);
}
ended = true;
await Promise.all(running);
process.stdout.write(`${JSON.stringify([...failed, ...slow])}\n`);
