import { connect } from 'node:net';
import type { PortState } from './network-driver.ts';

/** How long a check waits for the connection. A proxy waits as long. */
const limitMs = 1_500;

/**
 * Checks whether a TCP port accepts connections. Only a refusal counts as closed, because the
 * host's firewall may cause silence and other errors.
 */
export function checkPort(host: string, port: number): Promise<PortState> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: limitMs });
    const end = (state: PortState): void => {
      socket.destroy();
      resolve(state);
    };
    socket.on('connect', () => end('open'));
    socket.on('timeout', () => end('unknown'));
    socket.on('error', ({ code }: NodeJS.ErrnoException) => end(code === 'ECONNREFUSED' ? 'closed' : 'unknown'));
  });
}
