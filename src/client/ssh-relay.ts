/**
 * Carries many connections over the input and output of one ssh command. Each is a stream of
 * HTTP/2, so it has flow control of its own and can be half closed.
 */
import { once } from 'node:events';
import { connect, constants } from 'node:http2';
import { createServer } from 'node:net';
import { Duplex, type Readable, type Writable } from 'node:stream';
import { readyLine } from './ssh-login.ts';

/** As large as OpenSSH's own window. A smaller one would slow a distant host's uploads. */
const windowBytes = 2 * 1024 * 1024;
const sessionOptions = { settings: { initialWindowSize: windowBytes }, maxSessionMemory: 256 };

/**
 * The host's end, for `node -e PROGRAM SOCKET`. The client brings it along, so the daemon may have
 * any version.
 */
export const relayProgram = `
const server = require("http2").createServer(${JSON.stringify(sessionOptions)});
server.on("session", (session) => session.setLocalWindowSize(${4 * windowBytes}));
server.on("stream", (stream) => {
  const socket = require("net").connect({ path: process.argv[1], allowHalfOpen: true });
  socket.on("error", () => stream.resume().end());
  stream.on("error", () => {}).on("close", () => stream.rstCode ? socket.destroy() : socket.resume());
  stream.respond();
  stream.pipe(socket).pipe(stream);
});
process.stdin.on("end", () => process.exit());
console.log("${readyLine}");
server.emit("connection", require("stream").Duplex.from({ readable: process.stdin, writable: process.stdout }));
`;

/** Passes the connections of a local socket to the host's end. Returns a function that ends all. */
export async function serveRelay(path: string, readable: Readable, writable: Writable): Promise<() => void> {
  const createConnection = () => Duplex.from({ readable, writable });
  const session = connect('http://localhost', { ...sessionOptions, createConnection });
  session.on('connect', () => session.destroyed || session.setLocalWindowSize(4 * windowBytes));
  session.on('error', () => {}); // each connection breaks, and reports that
  session.on('close', () => writable.destroy());
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    if (session.closed || session.destroyed) return void socket.destroy();
    const stream = session.request({ ':method': 'POST' });
    // The other end of this socket keeps the program alive while it is in use.
    socket.unref().on('error', () => stream.resume().close(constants.NGHTTP2_CANCEL));
    stream.on('error', () => socket.destroy()).on('close', () => socket.resume().end());
    socket.pipe(stream).pipe(socket);
  });
  await once(server.listen(path).unref(), 'listening');
  return () => {
    server.close();
    session.destroy();
  };
}
