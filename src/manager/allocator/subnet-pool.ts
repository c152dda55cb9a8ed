/** The blocks of addresses that networks use. */
import { type Block, overlaps } from '../../model/values/ip.ts';

interface Owned {
  readonly owner: string;
  readonly block: Block;
}

/** Results do not depend on the order in which blocks were added. */
export class SubnetPool {
  /** The outermost blocks, sorted by address. They never overlap. */
  readonly #owned: { 4: Owned[]; 6: Owned[] } = { 4: [], 6: [] };
  /** Blocks nested in another block. This happens only when networks share a subnet. */
  readonly #covered = new Map<string, Owned>();
  /** Where the search in a pool begins: everything below is in use. */
  readonly #low = new Map<string, bigint>();

  /** Records that `owner` uses the block. Adding the same block again changes nothing. */
  add(owner: string, block: Block): void {
    const added = { owner, block };
    const list = this.#owned[block.family];
    const from = firstEndingAfter(list, block.base);
    const first = list[from];
    if (first !== undefined && keyOf(first) === keyOf(added)) return;
    if (first !== undefined && overlaps(first.block, block) && covers(first, added)) return this.#cover(added);
    let to = from;
    for (let other = first; other !== undefined && overlaps(other.block, block); other = list[to]) {
      this.#cover(other);
      to += 1;
    }
    list.splice(from, to - from, added);
  }

  remove(owner: string): void {
    for (const [key, entry] of this.#covered) if (entry.owner === owner) this.#covered.delete(key);
    let isFreed = false;
    for (const family of [4, 6] as const) {
      const list = this.#owned[family];
      const remaining = list.filter((entry) => entry.owner !== owner);
      if (remaining.length === list.length) continue;
      this.#owned[family] = remaining;
      isFreed = true;
    }
    if (!isFreed) return;
    this.#low.clear();
    const others = [...this.#covered.values()];
    this.#covered.clear();
    for (const entry of others) this.add(entry.owner, entry.block);
  }

  #cover(entry: Owned): void {
    this.#covered.set(keyOf(entry), entry);
  }

  /** Returns the owner of a block that overlaps `block`, if there is one. */
  overlapping(block: Block): string | undefined {
    const list = this.#owned[block.family];
    const entry = list[firstEndingAfter(list, block.base)];
    return entry !== undefined && overlaps(entry.block, block) ? entry.owner : undefined;
  }

  /**
   * Finds the first block of this prefix length in the pool that overlaps neither a block in use
   * nor a block of `reserved`.
   */
  firstFree(pool: Block, prefix: number, reserved: readonly Block[]): Block | undefined {
    const size = 1n << BigInt((pool.family === 4 ? 32 : 128) - prefix);
    const key = `${pool.base}/${pool.prefix}/${prefix}`;
    let base = this.#low.get(key) ?? pool.base;
    while (base + size <= pool.base + pool.size) {
      const block = { family: pool.family, base, prefix, size };
      const end = this.#endOfOverlap(block, reserved);
      if (end === undefined) {
        this.#low.set(key, base);
        return block;
      }
      base = aligned(end, size);
    }
    this.#low.set(key, base);
    return undefined;
  }

  #endOfOverlap(block: Block, reserved: readonly Block[]): bigint | undefined {
    const list = this.#owned[block.family];
    const own = list[firstEndingAfter(list, block.base)]?.block;
    const other = own !== undefined && overlaps(own, block) ? own : reserved.find((one) => overlaps(one, block));
    return other === undefined ? undefined : other.base + other.size;
  }
}

/**
 * Whether `one` covers the overlapping block `other`. The larger block covers the smaller. Of two
 * equal blocks, the one with the lower owner id covers the other.
 */
function covers(one: Owned, other: Owned): boolean {
  if (one.block.prefix !== other.block.prefix) return one.block.prefix < other.block.prefix;
  return one.owner <= other.owner;
}

function keyOf({ owner, block }: Owned): string {
  return `${owner}/${block.family}/${block.base}/${block.prefix}`;
}

function aligned(value: bigint, size: bigint): bigint {
  return ((value + size - 1n) / size) * size;
}

/** Returns the index of the first block that ends after the address `value`. */
function firstEndingAfter(list: readonly Owned[], value: bigint): number {
  let low = 0;
  let high = list.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    const block = list[middle]?.block;
    if (block !== undefined && block.base + block.size > value) high = middle;
    else low = middle + 1;
  }
  return low;
}
