/** Ports that a node can work without, such as the one of `--api-addr`. */
import { Backoff } from '../../lib/backoff.ts';
import type { Cancel, Clock } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { hostOf, portOf } from '../member/system.ts';

interface Server {
  listen(host: string, port: number): Promise<unknown>;
  close(): unknown;
}

interface Options {
  readonly isMember: boolean;
  readonly clock: Clock;
  readonly log: Log;
}

/**
 * Listens on `addr` (host:port), and returns the function that stops it. A node outside a cluster
 * gets the error, so that a wrong flag is noticed. A member has to start even if the address is
 * gone or taken since its last boot: it logs the error and keeps trying, with a new server each
 * time.
 */
export async function listenOptionally(
  addr: string,
  create: () => Server,
  { isMember, clock, log }: Options,
): Promise<() => Promise<void>> {
  const backoff = new Backoff({ firstMs: 1_000, maxMs: 60_000 });
  let release: Cancel;
  const attempt = async () => {
    const server = create();
    try {
      await server.listen(hostOf(addr), portOf(addr) ?? 0);
      release = () => void server.close();
    } catch (error) {
      server.close();
      if (!isMember) throw error;
      log.error(`${messageOf(error)}. The node runs without this port, and tries again`);
      release = clock.timer(backoff.nextMs(), () => (latest = attempt()));
    }
  };
  let latest = attempt();
  await latest;
  return () => latest.then(() => release());
}
