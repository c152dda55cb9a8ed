import type { SegmentFiles } from '../segments.ts';

export class MemoryFiles implements SegmentFiles {
  readonly texts = new Map<number, string>();
  isFull = false;
  appends = 0;

  async list() {
    return [...this.texts].map(([name, text]) => ({ name, sizeBytes: text.length }));
  }

  async read(name: number) {
    return this.texts.get(name) ?? '';
  }

  async append(name: number, bytes: Uint8Array) {
    if (this.isFull) throw new Error('no space left on device');
    this.appends += 1;
    this.texts.set(name, (this.texts.get(name) ?? '') + Buffer.from(bytes).toString());
  }

  async remove(name: number) {
    this.texts.delete(name);
  }
}
