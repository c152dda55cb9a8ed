import { once } from 'node:events';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { DaemonOptions } from '../../node/daemon-options.ts';
import { haltByDaemon } from './halt.ts';

test('the containers are left to this process when the daemon answers that it stops', async () => {
  const dataDir = await mkdtemp(join(tmpdir(), 'halt-'));
  onTestFinished(() => rm(dataDir, { recursive: true }));
  await mkdir(join(dataDir, 'tasks'));
  const socket = join(dataDir, 'socket');
  const daemon = createServer(({ method }, response) => {
    response.statusCode = method === 'POST' ? 503 : 200;
    response.end(method === 'POST' ? '{"message":"The daemon is stopping"}' : 'OK');
  }).listen(socket);
  onTestFinished(() => void daemon.close());
  await once(daemon, 'listening');
  expect(await haltByDaemon({ socket, dataDir } as DaemonOptions)).toBe(false);
});
