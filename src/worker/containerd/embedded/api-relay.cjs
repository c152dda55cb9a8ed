// Listens on `sock`, and passes each connection on to the link `daemon`, whose owner and mode it
// copies. It closes descriptor 3 when it listens, or writes there why it cannot. It ends when
// `sock` is gone. It loads no module of ours, because it outlives upgrades.
'use strict';
const fs = require('node:fs');
const net = require('node:net');

const connectionsMax = 1_000;
const readyFd = 3;

function copyRights() {
  const daemon = fs.statSync('daemon', { throwIfNoEntry: false });
  if (daemon === undefined) return;
  fs.chownSync('sock', daemon.uid, daemon.gid);
  fs.chmodSync('sock', daemon.mode & 0o777);
}

const server = net.createServer({ allowHalfOpen: true }, (client) => {
  const daemon = net.connect({ path: 'daemon', allowHalfOpen: true });
  client.on('error', () => {}).on('close', () => daemon.destroy());
  daemon.on('error', () => client.destroy()).on('end', () => client.destroySoon());
  client.pipe(daemon).pipe(client);
});
server.maxConnections = connectionsMax;
process.on('uncaughtException', (error) => server.listening || fs.writeSync(readyFd, error.message));
process.umask(0o117);
server.listen('sock', () => {
  const ownInode = fs.statSync('sock').ino;
  setInterval(() => {
    if (fs.statSync('sock', { throwIfNoEntry: false })?.ino !== ownInode) process.exit();
    copyRights();
  }, 1000);
  try {
    copyRights();
  } finally {
    fs.closeSync(readyFd);
  }
});
