/**
 * Carries many connections over the input and output of one ssh command. Each is a stream of
 * HTTP/2, so it has flow control of its own and can be half closed.
 */
import { once } from 'node:events';
import { type ClientHttp2Session, connect, constants } from 'node:http2';
import { createConnection, createServer, type Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import { readyLine } from './login.ts';

/** As large as OpenSSH's own window. A smaller one would slow a distant host's uploads. */
const windowBytes = 2 * 1024 * 1024;
const sessionOptions = { settings: { initialWindowSize: windowBytes }, maxSessionMemory: 256 };

/**
 * The relay's end on the host, for `node -e PROGRAM SOCKET`. The client brings this program along,
 * so the daemon may have any version.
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

/**
 * Passes the connections of a local socket to the host's end. Returns a function that ends all
 * connections.
 */
export async function serveRelay(path: string, readable: Readable, writable: Writable): Promise<() => void> {
  const server = createServer({ allowHalfOpen: true });
  await once(server.listen(path), 'listening');
  // The session gets a real socket: on any other stream, Node.js crashes if it ends during a write.
  const near = createConnection(path);
  const [far] = (await once(server, 'connection')) as [Socket];
  const session = connect('http://localhost', { ...sessionOptions, createConnection: () => near });
  session.on('connect', () => session.destroyed || session.setLocalWindowSize(4 * windowBytes));
  session.on('close', () => writable.destroy());
  // Ignore these errors, because each connection breaks too, and reports that.
  for (const part of [session, far]) part.on('error', () => {});
  // A session does not read while it writes, so two of them can wait for each other. This end
  // therefore takes all that arrives, which the session's window limits.
  readable.on('data', (chunk: Buffer) => far.write(chunk)).resume();
  far.pipe(writable);
  server.on('connection', (socket) => carry(session, socket));
  for (const handle of [server, near, far]) handle.unref();
  return () => {
    server.close();
    session.destroy();
    far.destroy();
  };
}

function carry(session: ClientHttp2Session, socket: Socket): void {
  if (session.closed || session.destroyed) {
    socket.destroy();
    return;
  }
  const stream = session.request({ ':method': 'POST' });
  // The other end of this socket keeps the program alive while it is in use.
  socket.unref().on('error', () => stream.resume().close(constants.NGHTTP2_CANCEL));
  stream.on('error', () => socket.destroy()).on('close', () => socket.resume().end());
  socket.pipe(stream).pipe(socket);
}
