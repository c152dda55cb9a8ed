/** What an eavesdropper on the switch sees between hosts. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type Hosts, must, until } from './hosts.ts';

export interface Wire {
  /** What runs a program in the switch's network namespace. */
  readonly enter: readonly string[];
  readonly bridge: string;
  /** Addresses of this process. Its own requests to published ports are not between hosts. */
  readonly outside: readonly string[];
}

export interface Seen {
  /** Such as `udp/2377`, by the lower port; `esp`; `fragment`. Sorted. */
  readonly kinds: readonly string[];
  /** Those of the markers that some packet had. */
  readonly markers: readonly string[];
}

/** The discard port. Once a packet to it is read, so are all before it. */
const lastPort = 9;
const [fileHeadBytes, packetHeadBytes, ethernetBytes] = [24, 16, 14];

export function switchOf(hosts: Hosts, bridge = 'br0'): Wire {
  return { enter: ['nsenter', `--net=/run/netns/${hosts.options.prefix}sw`], bridge, outside: [hosts.outside] };
}

/** Throws if `tcpdump` has missed a packet. */
export async function capture(wire: Wire, markers: readonly string[], work: () => Promise<unknown>): Promise<Seen> {
  const inSwitch = (...command: readonly string[]) => [...wire.enter, ...command];
  const between = wire.outside.map((address) => `not host ${address}`).join(' and ');
  const filter = `udp dst port ${lastPort} or ((ip or ip6) and not multicast and not icmp6 and ${between})`;
  const child = spawn(
    'env',
    inSwitch('tcpdump', '-i', wire.bridge, '-Z', 'root', '-B', '131072', '-U', '-w', '-', filter),
  );
  const closed = once(child, 'close');
  const [kinds, found] = [new Set<string>(), new Set<string>()];
  let said = '';
  child.stderr.on('data', (chunk) => (said += chunk));
  child.stdout.on(
    'data',
    packetsTo((packet) => {
      kinds.add(kindOf(packet));
      for (const marker of markers) if (packet.includes(marker)) found.add(marker);
    }),
  );
  try {
    await until('tcpdump listens', async () => said.includes('listening on') || child.exitCode !== null || undefined);
    if (child.exitCode !== null) throw new Error(said);
    await work();
    await must('env', inSwitch('bash', '-c', `echo >/dev/udp/ff02::1%${wire.bridge}/${lastPort}`));
    await until('the last packet is read', async () => kinds.has(`udp/${lastPort}`) || undefined);
  } finally {
    child.kill('SIGINT');
    await closed;
  }
  if (!/^0 packets dropped by kernel/m.test(said)) throw new Error(`the capture is not complete: ${said}`);
  kinds.delete(`udp/${lastPort}`);
  return { kinds: [...kinds].toSorted(), markers: markers.filter((marker) => found.has(marker)) };
}

/** Cuts a stream in the pcap format into IP packets. */
function packetsTo(handle: (packet: Buffer) => void): (chunk: Buffer) => void {
  let rest = Buffer.alloc(0);
  let at = fileHeadBytes;
  return (chunk) => {
    rest = Buffer.concat([rest, chunk]);
    while (at + packetHeadBytes <= rest.length) {
      const end = at + packetHeadBytes + rest.readUInt32LE(at + 8);
      if (end > rest.length) break;
      handle(rest.subarray(at + packetHeadBytes + ethernetBytes, end));
      at = end;
    }
    const read = Math.min(at, rest.length);
    [rest, at] = [rest.subarray(read), at - read];
  };
}

function kindOf(packet: Buffer): string {
  const isIpv4 = packet[0] >> 4 === 4;
  const [protocol, start] = isIpv4 ? [packet[9], (packet[0] & 15) * 4] : [packet[6], 40];
  if (isIpv4 ? (packet.readUInt16BE(6) & 0x3fff) !== 0 : protocol === 44) return 'fragment';
  const name = { 1: 'icmp', 6: 'tcp', 17: 'udp', 50: 'esp' }[protocol] ?? `protocol ${protocol}`;
  if (name !== 'tcp' && name !== 'udp') return name;
  return `${name}/${Math.min(packet.readUInt16BE(start), packet.readUInt16BE(start + 2))}`;
}
