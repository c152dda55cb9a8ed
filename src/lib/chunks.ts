/** Reads a stream whole, or line by line. Both have a limit, since the sender may never stop. */

/** Joins the chunks. Stops reading and returns undefined as soon as they exceed `bytesMax`. */
export async function readUpTo(chunks: AsyncIterable<Uint8Array>, bytesMax: number): Promise<Buffer | undefined> {
  const parts: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of chunks) {
    size += chunk.length;
    if (size > bytesMax) return undefined;
    parts.push(chunk);
  }
  return Buffer.concat(parts);
}

interface LineOptions {
  readonly charsMax: number;
  /** Makes the error for a longer line. */
  readonly tooLong: () => Error;
  /** Bytes that are not UTF-8 are an error, and do not become U+FFFD. */
  readonly fatal?: boolean;
}

/** Splits chunks of UTF-8 into lines. It is synchronous, so that a line costs no promise. */
export class LineSplitter {
  readonly #options: LineOptions;
  readonly #decoder: InstanceType<typeof TextDecoder>;
  #rest = '';

  constructor(options: LineOptions) {
    this.#options = options;
    this.#decoder = new TextDecoder('utf-8', { fatal: options.fatal === true });
  }

  /** The text after the last line end. */
  get rest(): string {
    return this.#rest;
  }

  /** Yields the lines that this chunk completes, without their LF. */
  *split(chunk: Uint8Array): Generator<string> {
    const { charsMax, tooLong } = this.#options;
    // Only the new text is searched, so a long line takes linear time.
    const lines = this.#decoder.decode(chunk, { stream: true }).split('\n');
    lines[0] = this.#rest + lines[0];
    this.#rest = lines.pop() ?? '';
    for (const line of lines) {
      if (line.length > charsMax) throw tooLong();
      yield line;
    }
    if (this.#rest.length > charsMax) throw tooLong();
  }
}
