/** IPv4 and IPv6 address and CIDR arithmetic. Addresses are strings outside and bigints inside. */
import ipaddr from 'ipaddr.js';
import { quote } from '../../lib/text.ts';

export interface Block {
  readonly family: 4 | 6;
  /** The first address, as a number. */
  readonly base: bigint;
  readonly prefix: number;
  /** How many addresses. */
  readonly size: bigint;
}

/**
 * Parses a block such as `10.1.0.0/16` or `fd00::/64`, or returns undefined. Host bits may be set,
 * and are cut off.
 */
export function parseBlock(text: string): Block | undefined {
  const [address = '', prefixText = ''] = text.split('/');
  const parsed = parseAddress(address);
  if (parsed === undefined || !/^\d{1,3}$/.test(prefixText) || text.split('/').length !== 2) return undefined;
  const bits = parsed.family === 4 ? 32 : 128;
  const prefix = Number(prefixText);
  if (prefix > bits) return undefined;
  const size = 1n << BigInt(bits - prefix);
  return { family: parsed.family, base: parsed.value - (parsed.value % size), prefix, size };
}

const ipv4Text = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/;

/**
 * Parses one IPv4 address in four decimal parts or one IPv6 address. Returns undefined for anything
 * else.
 */
export function parseAddress(text: string): { readonly family: 4 | 6; readonly value: bigint } | undefined {
  // A new leader reads the addresses of all tasks, and the library would parse each one twice.
  if (ipv4Text.test(text))
    return { family: 4, value: BigInt(text.split('.').reduce((sum, part) => sum * 256 + Number(part), 0)) };
  if (!text.includes(':') || text.includes('%') || !ipaddr.IPv6.isValid(text)) return undefined;
  const bytes = ipaddr.IPv6.parse(text).toByteArray();
  return { family: 6, value: bytes.reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n) };
}

/**
 * Returns the range of an address: `unicast`, `loopback`, `multicast` and so on. Returns '' for
 * text that is no address.
 */
export function rangeOf(text: string): string {
  return parseAddress(text) === undefined ? '' : ipaddr.parse(text).range();
}

/**
 * Returns whether an address is public or private. Returns undefined for loopback and other special
 * addresses, and for text that is no address.
 */
export function scopeOf(text: string): 'public' | 'private' | undefined {
  const range = rangeOf(text);
  if (range === 'unicast') return 'public';
  return ['private', 'carrierGradeNat', 'uniqueLocal'].includes(range) ? 'private' : undefined;
}

/**
 * Returns the address as the kernel writes it. Throws for text that is no address, because tools
 * that run as root get the result.
 */
export function canonicalAddress(text: string): string {
  if (ipv4Text.test(text)) return text;
  const parsed = parseAddress(text);
  if (parsed === undefined) throw new RangeError(`${quote(text)} is not an IP address`);
  return formatAddress(parsed.family, parsed.value);
}

export function formatAddress(family: 4 | 6, value: bigint): string {
  if (family === 4) {
    const bits = Number(BigInt.asUintN(32, value));
    return `${bits >>> 24}.${(bits >>> 16) & 255}.${(bits >>> 8) & 255}.${bits & 255}`;
  }
  const bytes = Array.from({ length: 16 }, (_, at) => Number((value >> BigInt(8 * (15 - at))) & 0xffn));
  return ipaddr.fromByteArray(bytes).toString();
}

export function formatBlock({ family, base, prefix }: Block): string {
  return `${formatAddress(family, base)}/${prefix}`;
}

/** The address at this distance from the block's first one. */
export function addressAt(block: Block, offset: bigint): string {
  return formatAddress(block.family, block.base + offset);
}

export function contains(block: Block, text: string): boolean {
  const address = parseAddress(text);
  if (address === undefined || address.family !== block.family) return false;
  return address.value >= block.base && address.value < block.base + block.size;
}

export function overlaps(one: Block, other: Block): boolean {
  if (one.family !== other.family) return false;
  return one.base < other.base + other.size && other.base < one.base + one.size;
}

/** `10.0.1.5/24` → `10.0.1.5`. */
export function withoutPrefix(address: string): string {
  return address.split('/')[0] ?? address;
}

/**
 * The MAC address for an IP address: `02:42:` and its last four bytes. Deriving it keeps neighbour
 * caches valid when a task moves.
 */
export function macOf(address: string): string {
  const value = parseAddress(address)?.value ?? 0n;
  const bytes = [24n, 16n, 8n, 0n].map((shift) => Number((value >> shift) & 0xffn));
  return ['02', '42', ...bytes.map((byte) => byte.toString(16).padStart(2, '0'))].join(':');
}
