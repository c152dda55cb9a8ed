// Reads a list of questions (probe-programs.ts), and prints for each the first bytes of its answer
// in hex, or null. Both lists are JSON.
'use strict';
const { createSocket } = require('node:dgram');
const { readFileSync } = require('node:fs');
const { connect } = require('node:net');

// It counts its tries and not the time, so a host that stalls loses none. They take 3.5 s, in which
// TCP sends three times.
const triesMax = 14;
const tryEveryMs = 250;
const questions = JSON.parse(readFileSync(0, 'utf8'));
const answers = questions.map(() => null);

function end() {
  process.stdout.write(JSON.stringify(answers), () => process.exit());
}

function recordAnswer(index, hex) {
  if (answers[index] !== null) return;
  answers[index] = hex;
  if (!answers.includes(null)) end();
}

// Opens a connection, which the kernel tries again by itself. A refusal is an answer, too.
function askByTcp({ from, to, port }, index) {
  const socket = connect({ host: to, port, localAddress: from });
  socket.on('connect', () => {
    socket.destroy();
    recordAnswer(index, '');
  });
  socket.on('error', ({ code }) => ['ECONNREFUSED', 'ECONNRESET'].includes(code) && recordAnswer(index, ''));
}

// Returns a function that sends the packet, unless it has been answered.
function makeUdpSender({ from, to, port, hex, bytes = 0 }, index) {
  const packet = Buffer.from(hex.padEnd(2 * bytes, '0'), 'hex');
  const socket = createSocket('udp4').bind({ address: from });
  socket.on('message', (reply) => recordAnswer(index, reply.toString('hex', 0, 12)));
  return () => answers[index] === null && socket.send(packet, port, to, () => {});
}

function sendRepeatedly(senders, triesLeft) {
  if (triesLeft === 0) return end();
  for (const send of senders) send();
  setTimeout(() => sendRepeatedly(senders, triesLeft - 1), tryEveryMs);
}

const udpSenders = [];
for (const [index, question] of questions.entries()) {
  if (question.hex === undefined) askByTcp(question, index);
  else udpSenders.push(makeUdpSender(question, index));
}
sendRepeatedly(udpSenders, triesMax);
