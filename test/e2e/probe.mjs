/**
 * Answers questions from inside the network namespace that this process is in, until standard input
 * ends. A line there is `{ limitMs, questions }`, a line of standard output the list of answers.
 * Plain JavaScript, since one starts for every container, and stripping types would slow each start.
 */
import { createInterface } from 'node:readline';
import { askDns, askHttp, askUdp } from './ask.mjs';

/** A short timeout for probes that expect no response: a wrong response would come quickly. */
const silentLimitMs = 300;
/** Limits concurrency, so that probes test the network and not the machine's capacity. */
const lanes = 8;

const kinds = { http: askHttp, udp: askUdp, dns: askDns };

async function answerAll({ limitMs, questions }) {
  const answers = [];
  const answer = async (at, limit) => {
    answers[at] = await kinds[questions[at].kind]({ ...questions[at], limitMs: limit });
  };
  const waiting = [...questions.keys()].filter((at) => !questions[at].silent);
  const lane = async () => {
    for (let at = waiting.shift(); at !== undefined; at = waiting.shift()) await answer(at, limitMs);
  };
  await Promise.all(Array.from({ length: lanes }, lane));
  await Promise.all(questions.map((question, at) => (question.silent ? answer(at, silentLimitMs) : undefined)));
  return answers;
}

for await (const line of createInterface({ input: process.stdin }))
  process.stdout.write(`${JSON.stringify(await answerAll(JSON.parse(line)))}\n`);
