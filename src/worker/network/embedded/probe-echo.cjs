// Keeps the probe's namespace alive, and sends each UDP packet back. It prints its pid, and then
// each new sender. It ends with the daemon, because its input does.
//
// Argument: PORT
'use strict';
const { createSocket } = require('node:dgram');

const sendersMax = 256;
const senders = new Set();
const socket = createSocket('udp4');
socket.on('message', (packet, { address, port }) => {
  if (senders.size < sendersMax && !senders.has(address)) {
    senders.add(address);
    console.log(address);
  }
  socket.send(packet, port, address, () => {});
});
socket.bind(Number(process.argv[1]), () => console.log(process.pid));
process.stdin.on('data', () => process.exit()).on('end', () => process.exit());
