/**
 * Widens HTTP/2's flow-control window. The default window holds one chunk of a stream, so each
 * chunk would cost a round trip.
 */
import type { Http2Server } from 'node:http2';
import type { Server } from '@grpc/grpc-js';
import { wideWindowBytes } from '../lib/byte-stream.ts';
import { managerMethods } from './services.ts';

/** A larger window would keep the pings of a slow link waiting behind the data. */
export const http2WindowBytes = 256 * 1024;
/**
 * The window of a connection for byte streams, which have windows of their own. It is twice as wide
 * as theirs, because HTTP/2 renews a window only when half of it is used.
 */
export const streamsWindowBytes = 2 * wideWindowBytes;

/**
 * Widens the HTTP/2 windows of a server. grpc-js has an option for clients only, so this function
 * wraps a private method.
 */
export function widenWindow(server: Server): void {
  const inner = server as unknown as { createHttp2Server(credentials: unknown): Http2Server };
  const create = inner.createHttp2Server;
  inner.createHttp2Server = (credentials) => {
    const http2 = create.call(server, credentials);
    http2.updateSettings({ initialWindowSize: http2WindowBytes });
    return http2.on('session', (session) => {
      session.setLocalWindowSize(http2WindowBytes);
      session.once('stream', (_stream, headers) => {
        if (headers[':path'] !== managerMethods.stream.path || session.destroyed) return;
        session.settings({ initialWindowSize: streamsWindowBytes });
        session.setLocalWindowSize(streamsWindowBytes);
      });
    });
  };
}
