// Passes the connections of a Unix socket to a port of its own network namespace, and sends each
// client one byte once it is connected. It exits after an idle minute, or with the daemon.
//
// Arguments: SOCKET PORT
'use strict';
const { rmSync } = require('node:fs');
const { connect, createServer } = require('node:net');

const idleLimitMs = 60_000;
const [socketPath, port] = process.argv.slice(1);
let clientCount = 0;
let idleTimer = setTimeout(end, idleLimitMs);

function end() {
  rmSync(socketPath, { force: true });
  process.exit();
}

// Connects the client to the first of these addresses that accepts.
function connectClient(client, [host, ...otherHosts]) {
  const container = connect({ host, port, allowHalfOpen: true });
  let canTryOthers = otherHosts.length > 0;
  container.once('connect', () => {
    canTryOthers = false;
    client.write('+');
    client.pipe(container).pipe(client);
  });
  container.on('error', () => (canTryOthers ? connectClient(client, otherHosts) : client.destroy()));
  client.on('close', () => container.destroy());
}

const server = createServer({ allowHalfOpen: true }, (client) => {
  clientCount++;
  clearTimeout(idleTimer);
  client.on('error', () => client.destroy());
  client.on('close', () => {
    if (--clientCount === 0) idleTimer = setTimeout(end, idleLimitMs);
  });
  connectClient(client, ['127.0.0.1', '::1']);
});
rmSync(socketPath, { force: true });
server.listen(socketPath, () => console.log('ready'));
process.stdin.on('data', end).on('end', end);
