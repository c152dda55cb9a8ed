/** Distance between test hosts. A relay holds the bytes back, since not every kernel has `netem`. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import type { Hosts } from '../../test/e2e/hosts.ts';

/** Delays new TCP connections to these ports, until the returned function is called. */
export async function delayConnections(
  { hosts, outside }: Hosts,
  ports: readonly number[],
  roundTripMs: number,
): Promise<() => Promise<void>> {
  const relays: Server[] = [];
  const rules: string[] = [];
  for (const { address } of hosts) {
    for (const port of ports) {
      const relay = createServer({ noDelay: true }, (near) => {
        const far = connect({ host: address, port, noDelay: true });
        forward(near, far, roundTripMs / 2);
        forward(far, near, roundTripMs / 2);
      });
      await once(relay.listen(0, outside), 'listening');
      relays.push(relay);
      rules.push(`ip daddr ${address} tcp dport ${port} dnat to ${outside}:${(relay.address() as AddressInfo).port};`);
    }
  }
  const everywhere = async (command: string) => {
    for (const host of hosts) {
      const { code, stderr } = await host.run('nft', [command]);
      if (code !== 0) throw new Error(stderr);
    }
  };
  await everywhere(`table ip delay { chain out { type nat hook output priority -100; ${rules.join(' ')} }; }`);
  return async () => {
    for (const relay of relays) relay.close();
    await everywhere('delete table ip delay');
  };
}

/** The windows of ssh and HTTP/2 bound what waits here. */
function forward(from: Socket, to: Socket, delayMs: number): void {
  from.on('data', (bytes) => setTimeout(() => to.write(bytes), delayMs));
  from.on('error', () => {}).on('close', () => setTimeout(() => to.end(), delayMs));
}
