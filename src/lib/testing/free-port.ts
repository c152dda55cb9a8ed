import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';

/**
 * Finds a free port on which a test can listen later. The port lies below the kernel's ephemeral
 * range, because in that range any client of a concurrent test could take it first.
 */
export async function freePort(): Promise<number> {
  for (let attempt = 1; ; attempt++) {
    const port = randomInt(10_000, 30_000);
    const server = createServer().listen(port, '0.0.0.0');
    try {
      await once(server, 'listening');
      await once(server.close(), 'close');
      return port;
    } catch (error) {
      if (attempt === 10) throw error;
    }
  }
}
