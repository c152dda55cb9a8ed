/** Reads, compares and writes our IPsec policies and states in the host's namespace. */
import { messageOf } from '../../../lib/errors.ts';
import { batch, createKernel, type Kernel } from './kernel.ts';
import type { Entries, Entry } from './state.ts';

/** Marks our policies and states. */
export const ours = 'reqid 54500084 mode transport';

export function aead(key: string): string {
  return `aead rfc4106(gcm(aes)) 0x${key} 128`;
}

/**
 * Returns the policy that requires ESP for a UDP port. UDP is written as 17, because `ip` knows its
 * name from /etc/protocols only.
 */
export function policyEntry(ends: string, port: number, way: string, sourcePort?: number): Entry {
  const from = sourcePort === undefined ? '' : ` sport ${sourcePort}`;
  return [`policy ${ends} proto 17${from} dport ${port} dir ${way}`, `tmpl proto esp ${ours}`];
}

/** Reads what `ip xfrm state` and `ip xfrm policy` print. */
export function parseEncryption(text: string): Entries {
  const blocks = text.split(/\n(?=src )/).map((block) => block.replaceAll(/\s+/g, ' '));
  return new Map(
    blocks.flatMap((block): readonly Entry[] => {
      if (!block.includes(ours)) return [];
      const [, ends, from, port, way = ''] =
        /^(src \S+ dst \S+) proto \S+(?: sport (\d+))? dport (\d+) .*?dir (\w+) /.exec(block) ?? [];
      if (ends !== undefined)
        return [policyEntry(ends, Number(port), way, from === undefined ? undefined : Number(from))];
      const [, source, id, key] = /^src (\S+) (dst \S+ proto esp spi \S+) .*?(aead \S+ \S+ \d+) /.exec(block) ?? [];
      // An SA has 2^32 sequence numbers. Recreate it once half are used.
      const isWorn = /oseq 0x[89a-f]\w{7}\b/.test(block);
      return id === undefined ? [] : [[`state ${id}`, isWorn ? '' : `src ${source} ${ours} ${key}`]];
    }),
  );
}

export class Xfrm {
  readonly #kernel: Kernel;
  /** Our policies and states in the kernel. Undefined: they have to be read. */
  #observed: Entries | undefined;

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
  }

  /** Forgets what was written, so that the next write reads the kernel first. */
  forget(): void {
    this.#observed = undefined;
  }

  async write(plan: (observed: Entries) => Entries): Promise<void> {
    const known = this.#observed;
    const observed = known ?? (await this.#read());
    const desired = plan(observed);
    this.#observed = undefined;
    const changed = [...desired].filter(([key, value]) => observed.get(key) !== value);
    const gone = [...observed.keys()].filter((key) => !desired.has(key));
    const line = (verb: string, key: string, value = '') => `xfrm ${key.replace(' ', ` ${verb} `)} ${value}`.trimEnd();
    const lines = [
      ...changed.flatMap(([key, value]) => [
        ...(observed.has(key) ? [line('delete', key)] : []),
        line('add', key, value),
      ]),
      ...gone.map((key) => line('delete', key)),
    ];
    try {
      await batch(this.#kernel, undefined, 'ip', lines);
      this.#observed = desired;
    } catch (error) {
      // Another program may have changed the kernel since it was read.
      if (known === undefined) throw error;
      await this.write(plan);
    }
  }

  /**
   * Reads our policies and states. An error counts as none, because a kernel without IPsec refuses
   * to list anything.
   */
  async #read(): Promise<Entries> {
    return parseEncryption(await this.#kernel.read('sh', ['-c', 'ip xfrm state; ip xfrm policy']).catch(() => ''));
  }
}

/** Whether this kernel can encrypt networks. The attempt makes the kernel load its modules. */
export async function canEncrypt(kernel: Kernel = createKernel()): Promise<boolean> {
  const id = 'dst 127.0.0.1 proto esp spi 0x00100000';
  const lines = [`xfrm state add ${id} ${ours} ${aead('00'.repeat(20))}`, `xfrm state delete ${id}`];
  return batch(kernel, undefined, 'ip', lines).then(
    () => true,
    (error: unknown) => messageOf(error).includes('File exists'),
  );
}
