import { connect } from 'node:net';
import type { PortState } from './network-driver.ts';

/** As long as a proxy waits. */
const limitMs = 1_500;

/** Only a refusal counts as closed: silence and other errors may be the host's firewall. */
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
