import { once } from 'node:events';
import { connect } from 'node:http2';
import { createConnection, createServer } from 'node:net';
import { promisify } from 'node:util';
import { Server, ServerCredentials } from '@grpc/grpc-js';
import { expect, onTestFinished, test } from 'vitest';
import { http2WindowBytes, widenWindow } from './window.ts';

/** How much of an upload crosses a link on which no answer has come back yet. */
async function bytesPerRoundTrip(server: Server): Promise<number> {
  const port = await promisify(server.bindAsync).call(server, '127.0.0.1:0', ServerCredentials.createInsecure());
  const far = createConnection(port, '127.0.0.1').on('error', () => {});
  const link = createServer((near) =>
    near
      .on('error', () => {})
      .pipe(far)
      .pipe(near),
  );
  await once(link.listen(0, '127.0.0.1'), 'listening');
  const session = connect(`http://127.0.0.1:${link.address().port}`);
  onTestFinished(() => (session.destroy(), far.destroy(), link.close(), server.forceShutdown()));
  await once(session, 'remoteSettings');
  for (const _ of [1, 2]) await new Promise((resolve) => session.ping(resolve));
  expect(session.remoteSettings.maxConcurrentStreams).toBe(7);
  far.unpipe();
  const window = session.state.remoteWindowSize;
  session
    .request({ ':method': 'POST' })
    .on('error', () => {})
    .write(Buffer.alloc(4 * http2WindowBytes));
  await expect.poll(() => session.state.remoteWindowSize).toBe(0);
  return window;
}

test('with the wider window, a move or an export over a distant link is four times as fast', async () => {
  const [plain, widened] = [1, 2].map(
    () => new Server({ 'grpc.max_concurrent_streams': 7, 'grpc-node.flow_control_window': http2WindowBytes }),
  );
  widenWindow(widened);
  // If this fails, the servers of grpc-js have learned the option, and `widenWindow` can go.
  expect(await bytesPerRoundTrip(plain)).toBe(65_535);
  expect(await bytesPerRoundTrip(widened)).toBe(262_144);
});
