import { connect } from 'node:http2';
import { promisify } from 'node:util';
import { Server, ServerCredentials } from '@grpc/grpc-js';
import { expect, onTestFinished, test } from 'vitest';
import { http2WindowBytes, widenWindow } from './window.ts';

test('a server grants the wider window to streams and connections, and keeps its limits', async () => {
  const server = new Server({ 'grpc.max_concurrent_streams': 7 });
  widenWindow(server);
  const port = await promisify(server.bindAsync).call(server, '127.0.0.1:0', ServerCredentials.createInsecure());
  const session = connect(`http://127.0.0.1:${port}`);
  onTestFinished(() => (session.destroy(), server.forceShutdown()));
  await expect.poll(() => session.state.remoteWindowSize).toBe(http2WindowBytes);
  expect(session.remoteSettings).toMatchObject({ initialWindowSize: http2WindowBytes, maxConcurrentStreams: 7 });
});
