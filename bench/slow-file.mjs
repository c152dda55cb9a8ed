/**
 * `node slow-file.mjs PATH` mounts a file in memory on PATH, and then prints a line. Each sync
 * takes as many ms as the file PATH.ms says. It is a FUSE server (linux/fuse.h), because many
 * kernels lack dm-delay, and a cgroup limits a disk's rate but not its latency.
 */
import { execFileSync } from 'node:child_process';
import { openSync, readFileSync, readSync, writevSync } from 'node:fs';
import { constants } from 'node:os';

const [, , path] = process.argv;
const content = Buffer.alloc(512 << 20);
const writeBytesMax = 128 << 10;
const bigWrites = 1 << 5;
const directIo = 1;
const words = (...values) => Buffer.from(Uint32Array.from(values).buffer);
const sleeper = new Int32Array(new SharedArrayBuffer(4));

/** The part of the file that a read or a write names. */
function range(body) {
  const offset = Number(body.readBigUInt64LE(8));
  return content.subarray(offset, offset + body.readUInt32LE(16));
}

function attributes() {
  const answer = Buffer.alloc(104);
  answer.writeUInt32LE(3600, 0); // seconds for which they are valid
  answer.writeUInt32LE(content.length, 24);
  answer.writeUInt32LE(0o100600, 76);
  answer.writeUInt32LE(1, 80); // links
  return answer;
}

function sync() {
  Atomics.wait(sleeper, 0, 0, Number(readFileSync(`${path}.ms`, 'utf8')));
  return words();
}

const opcode = { forget: 2, getattr: 3, open: 14, read: 15, write: 16, fsync: 20, init: 26, interrupt: 36 };
const handlers = {
  [opcode.init]: () => words(7, 22, 0, bigWrites, 0, writeBytesMax),
  [opcode.getattr]: attributes,
  [opcode.open]: () => words(0, 0, directIo, 0),
  [opcode.read]: range,
  [opcode.write]: (body) => words(body.copy(range(body), 0, 40), 0),
  [opcode.fsync]: sync,
};

const device = openSync('/dev/fuse', 'r+');
const options = 'fd=3,rootmode=100600,user_id=0,group_id=0';
execFileSync('mount', ['-i', '-t', 'fuse', '-o', options, 'slow', path], { stdio: ['ignore', 2, 2, device] });
console.log('mounted');
const request = Buffer.alloc(2 * writeBytesMax);
for (;;) {
  readSync(device, request);
  const code = request.readUInt32LE(4);
  if (code === opcode.forget || code === opcode.interrupt) continue;
  const answer = handlers[code]?.(request.subarray(40));
  const head = words(16 + (answer?.length ?? 0), answer === undefined ? -constants.errno.ENOSYS : 0);
  writevSync(device, [head, request.subarray(8, 16), answer ?? words()]);
}
