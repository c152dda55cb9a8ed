/** Reads where a task listens, from the kernel's tables of its network namespace. */
import { createReadStream } from 'node:fs';
import { text } from 'node:stream/consumers';
import type { Listener } from '../../model/task.ts';
import { formatAddress } from '../../model/values/ip.ts';
import { clusterResolver } from './task-files.ts';

/**
 * How much of a table is read. Listening sockets come first, and any number of connections may
 * follow.
 */
const tableBytesMax = 32 * 1024;
/** The local address and port of a row in the state TCP_LISTEN. */
const listeningRow = /^ *\d+: ([\dA-F]{8}|[\dA-F]{32}):([\dA-F]{4}) \S+ 0A /gm;

/**
 * Lists the TCP addresses on which the process's network namespace listens. The list is empty if
 * the process has ended, or if the kernel does not know its sockets, as under gVisor.
 */
export async function readListeners(pid: number): Promise<readonly Listener[]> {
  const read = (table: string): Promise<string> =>
    text(createReadStream(`/proc/${pid}/net/${table}`, { end: tableBytesMax })).catch(() => '');
  return parseListeners(`${await read('tcp')}\n${await read('tcp6')}`);
}

/**
 * Parses the listening sockets in the text of /proc/PID/net/tcp. Lists each address once, although
 * the workers of a program may each have a socket on it.
 */
export function parseListeners(table: string): readonly Listener[] {
  const found = new Map<string, Listener>();
  for (const [, address = '', port = ''] of table.matchAll(listeningRow))
    found.set(address + port, { address: decodeAddress(address), port: Number.parseInt(port, 16) });
  return [...found.values()].filter(({ address }) => address !== clusterResolver);
}

/**
 * Decodes an address that is written as words of 32 bits in the host's byte order. Returns an
 * IPv4-mapped address as IPv4, because Java binds IPv4 addresses in that form.
 */
function decodeAddress(words: string): string {
  const { buffer } = Uint32Array.from(words.match(/.{8}/g) ?? [], (word) => Number.parseInt(word, 16));
  const digits = Buffer.from(buffer)
    .toString('hex')
    .replace(/^0{20}ffff/, '');
  return formatAddress(digits.length === 8 ? 4 : 6, BigInt(`0x${digits}`));
}
