/** The two programs of a probe. Node.js cannot switch namespaces, so they are processes. */
import { run } from '../system/run.ts';

export const echoPort = 7;

/**
 * Keeps the probe's namespace alive, and sends each packet back. It prints its pid, and then each
 * new sender. It ends with the daemon, because its input does.
 */
export const echoCommand = nodeCommand(`
const socket = require('node:dgram').createSocket('udp4');
const senders = new Set();
socket.on('message', (data, { address, port }) => {
  if (senders.size < 256 && !senders.has(address)) { senders.add(address); console.log(address); }
  socket.send(data, port, address, () => {});
});
socket.bind(${echoPort}, () => console.log(process.pid));
process.stdin.on('data', () => process.exit()).on('end', () => process.exit());`);

/** A UDP packet that is repeated until it is answered. Without `hex`, a TCP connection. */
export interface Question {
  readonly from?: string;
  readonly to: string;
  readonly port: number;
  readonly hex?: string;
  /** Zeros fill the packet up to this. */
  readonly bytes?: number;
}

/**
 * It counts its tries and not the time, so a host that stalls loses none. 14 tries take 3.5 s, in
 * which TCP sends three times.
 */
const askCommand = nodeCommand(`
const questions = JSON.parse(require('node:fs').readFileSync(0, 'utf8'));
const answers = questions.map(() => null);
const end = () => process.stdout.write(JSON.stringify(answers), () => process.exit());
const answered = (at, text) => { if (answers[at] !== null) return; answers[at] = text; if (!answers.includes(null)) end(); };
const senders = questions.map(({ from, to, port, hex, bytes = 0 }, at) => {
  if (hex === undefined) {
    const socket = require('node:net').connect({ host: to, port, localAddress: from });
    socket.on('connect', () => { socket.destroy(); answered(at, ''); });
    socket.on('error', ({ code }) => ['ECONNREFUSED', 'ECONNRESET'].includes(code) && answered(at, ''));
    return () => {};
  }
  const data = Buffer.from(hex.padEnd(2 * bytes, '0'), 'hex');
  const socket = require('node:dgram').createSocket('udp4').bind({ address: from });
  socket.on('message', (reply) => answered(at, reply.toString('hex', 0, 12)));
  return () => answers[at] === null && socket.send(data, port, to, () => {});
});
let tries = 14;
const again = () => { if (tries-- === 0) return end(); for (const send of senders) send(); setTimeout(again, 250); };
again();`);

/** For each question the first bytes of its answer, or null. */
export async function ask(netnsPath: string, questions: readonly Question[]): Promise<readonly (Buffer | null)[]> {
  if (questions.length === 0) return [];
  const output = await run('nsenter', [`--net=${netnsPath}`, ...askCommand], { input: JSON.stringify(questions) });
  return (JSON.parse(output) as (string | null)[]).map((hex) => (hex === null ? null : Buffer.from(hex, 'hex')));
}

function nodeCommand(program: string): readonly string[] {
  return [process.execPath, '--max-old-space-size=32', '-e', program.replaceAll('\n', ' ')];
}
