/**
 * The addresses of one subnet. They are allocated in a ring, so a freed address is used again as
 * late as possible. An address can be reserved several times, e.g. by a decision that is being
 * written and by its object. It is free when no reservation is left.
 */
import { assert } from '../../lib/assert.ts';
import type { NetworkSubnet } from '../objects.ts';
import { type Block, formatAddress, parseAddress, parseBlock, withoutPrefix } from '../values/ip.ts';

/**
 * At most this many addresses of a subnet are used: hardware addresses contain the last four bytes.
 */
const sizeMax = 2 ** 32;

export class Ring {
  readonly subnet: string;
  readonly family: 4 | 6;
  /** How many addresses can be allocated. */
  readonly capacity: number;
  readonly #prefix: number;
  readonly #first: bigint;
  readonly #size: number;
  /** Offsets that are never allocated: the gateway, network, broadcast and auxiliary addresses. */
  readonly #excluded: ReadonlySet<number>;
  readonly #reserved = new Map<number, number>();
  #next = 0;

  constructor(subnet: NetworkSubnet) {
    const block = blockOf(subnet.subnet);
    const range = subnet.range === undefined ? block : blockOf(subnet.range);
    this.subnet = subnet.subnet;
    this.family = block.family;
    this.#prefix = block.prefix;
    this.#first = range.base;
    this.#size = Number(range.size > BigInt(sizeMax) ? BigInt(sizeMax) : range.size);
    this.#excluded = this.#offsets([...edges(block), subnet.gateway, ...(subnet.reserved ?? [])]);
    this.capacity = this.#size - this.#excluded.size;
  }

  get free(): number {
    return this.capacity - this.#reserved.size;
  }

  /**
   * Returns the next free address, with its prefix length. The address stays free until it is
   * reserved.
   */
  next(): string | undefined {
    if (this.free <= 0) return undefined;
    for (let step = 0; step < this.#size; step++) {
      const offset = (this.#next + step) % this.#size;
      if (!this.#excluded.has(offset) && !this.#reserved.has(offset)) return this.#format(offset);
    }
    return undefined;
  }

  /**
   * Adds a reservation. Returns false if the address is in another subnet, or is never allocated.
   */
  reserve(address: string): boolean {
    const offset = this.#offset(address);
    if (offset === undefined || this.#excluded.has(offset)) return false;
    this.#reserved.set(offset, (this.#reserved.get(offset) ?? 0) + 1);
    return true;
  }

  /** Makes the search for free addresses continue after this address. */
  advance(address: string): void {
    const offset = this.#offset(address);
    if (offset !== undefined) this.#next = (offset + 1) % this.#size;
  }

  /** How many reservations the address has. */
  count(address: string): number {
    return this.#reserved.get(this.#offset(address) ?? -1) ?? 0;
  }

  /** Ends one reservation. True: the address is free now. */
  release(address: string, owner: string): boolean {
    const offset = this.#offset(address) ?? -1;
    const count = this.#reserved.get(offset) ?? 0;
    assert(count > 0, `${owner} releases ${address}, which is not reserved: another owner would lose it`);
    if (count > 1) this.#reserved.set(offset, count - 1);
    else this.#reserved.delete(offset);
    return count === 1;
  }

  #offset(address: string): number | undefined {
    const parsed = parseAddress(withoutPrefix(address));
    if (parsed === undefined || parsed.family !== this.family) return undefined;
    const offset = parsed.value - this.#first;
    return offset >= 0n && offset < BigInt(this.#size) ? Number(offset) : undefined;
  }

  #offsets(addresses: readonly string[]): ReadonlySet<number> {
    return new Set(addresses.map((address) => this.#offset(address)).filter((offset) => offset !== undefined));
  }

  #format(offset: number): string {
    return `${formatAddress(this.family, this.#first + BigInt(offset))}/${this.#prefix}`;
  }
}

function blockOf(text: string): Block {
  const block = parseBlock(text);
  if (block === undefined) throw new Error(`${text} is not a block of addresses`);
  return block;
}

/** The subnet's own address and, with IPv4, its broadcast address. */
function edges({ family, base, size }: Block): readonly string[] {
  const first = formatAddress(family, base);
  return family === 4 ? [first, formatAddress(family, base + size - 1n)] : [first];
}
