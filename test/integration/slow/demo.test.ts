/**
 * The demo where no containers can run: for that it is enough that the programs for them are not
 * found.
 */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { execute, projectDir } from '../../e2e/hosts.ts';

/** Keeps a port in use until the test ends. If it cannot listen, another program has the port. */
async function occupy(port: number): Promise<void> {
  const server = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening').catch(() => {});
}

test('without containers and its usual ports, the demo tells its story, and ends with what it left out', async () => {
  await Promise.all([8080, 8081, 8088].map(occupy));
  const args = ['-C', 'source', join(projectDir, 'scripts/demo/main.ts')];
  const env = { ...process.env, PATH: '' };
  const { code, stdout, stderr } = await execute(process.execPath, args, { env, timeoutMs: 280_000 });
  expect(code, stderr).toBe(0);
  expect(stdout).toMatch(/^No containers can run here: .+\. The demo does without them\.$/m);
  expect(stdout).toMatch(/Port 8088 of this machine is in use, so the demo takes \d+\./);
  expect(stdout).toMatch(/== What you saw\n.*== What was left out\n.*HTTPS.*real ones needs .*== Next\n.*npm run dev/s);
  expect(JSON.parse(stdout.trim().split('\n').at(-1) ?? '')).toMatchObject({ demo: 'ok', runtime: 'embedded' });
});
