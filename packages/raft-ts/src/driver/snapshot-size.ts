/** Measures the snapshots that a node takes or restores, since its store tells no sizes. */
export class SnapshotSize {
  /** The size of the last snapshot that has passed `measure`. */
  bytes = 0;

  async *measure(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    let bytes = 0;
    for await (const chunk of chunks) {
      bytes += chunk.length;
      this.bytes = bytes;
      yield chunk;
    }
  }
}
