/** How much a caller may send over HTTP/2, which grpc-js has no options for on a server. */
import type { Http2Server } from 'node:http2';
import type { Server } from '@grpc/grpc-js';
import { wideWindowBytes } from '../lib/byte-stream.ts';
import { noteUnusedBytes } from './free-buffers.ts';
import { managerMethods } from './services.ts';

/** A larger window would keep the pings of a slow link waiting behind the data. */
export const http2WindowBytes = 256 * 1024;
/**
 * The window of a connection for byte streams, which have windows of their own. It is twice as wide
 * as theirs, because HTTP/2 renews a window only when half of it is used.
 */
export const streamsWindowBytes = 2 * wideWindowBytes;

/** Shows `adjust` each HTTP/2 server that grpc-js creates. This wraps a private method. */
function onHttp2Server(server: Server, adjust: (http2: Http2Server) => void): void {
  const inner = server as unknown as { createHttp2Server(credentials: unknown): Http2Server };
  const create = inner.createHttp2Server;
  inner.createHttp2Server = (credentials) => {
    const http2 = create.call(server, credentials);
    adjust(http2);
    return http2;
  };
}

/**
 * Widens the flow-control windows of a server. The default window holds one chunk of a stream, so
 * each chunk would cost a round trip.
 */
export function widenWindow(server: Server): void {
  onHttp2Server(server, (http2) => {
    http2.updateSettings({ initialWindowSize: http2WindowBytes });
    http2.on('session', (session) => {
      session.setLocalWindowSize(http2WindowBytes);
      session.once('stream', (_stream, headers) => {
        if (headers[':path'] !== managerMethods.stream.path || session.destroyed) return;
        session.settings({ initialWindowSize: streamsWindowBytes });
        session.setLocalWindowSize(streamsWindowBytes);
      });
    });
  });
}

/**
 * Resets each call that sends more than `bytesMax`. grpc-js refuses a message that is too long, but
 * then reads on for as long as the caller sends.
 */
export function limitCalls(server: Server, bytesMax: number): void {
  onHttp2Server(server, (http2) =>
    http2.on('stream', (stream) => {
      let receivedBytes = 0;
      stream.on('data', ({ length }: Buffer) => {
        noteUnusedBytes(length);
        receivedBytes += length;
        if (receivedBytes > bytesMax) stream.close();
      });
    }),
  );
}
