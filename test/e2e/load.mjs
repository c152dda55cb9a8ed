/**
 * Asks the same things over and over from the network namespace that this process is in: the first
 * line of standard input says what, every other one names the phase that begins, its end asks for
 * the report: which questions went wrong or took long. A line with the phase's name tells that each
 * lane has an answer to a question it began in that phase. Plain JavaScript: see probe.mjs.
 */
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import { askDns, askHttp } from './ask.mjs';

/** So that the load does not keep the machine from what is tested under it. */
const pauseMs = 20;
/** Longer than a busy machine takes for anything: what has no answer by then has none. */
const limitMs = 30_000;
const slowMs = 900;
const oddMax = 200;

let phase = '';
let ended = false;
/** Have no answer to a question of this phase yet. */
let waiting = new Set();
const odd = [];

/** What is wrong about the answer; undefined: nothing. */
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
    if ((error !== undefined || ms > slowMs) && odd.length < oddMax) odd.push({ phase: during, at, ms, error });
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
process.stdout.write(`${JSON.stringify(odd)}\n`);
