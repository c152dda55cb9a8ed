/** The MessagePack subset for Fluentd (github.com/msgpack/msgpack/blob/master/spec.md). Pure. */

/** Seconds and nanoseconds: Fluentd's extension type 0. */
export class EventTime {
  readonly seconds: number;
  readonly nanos: number;

  constructor(seconds: number, nanos: number) {
    this.seconds = seconds;
    this.nanos = nanos;
  }
}

export type Packable = string | number | EventTime | readonly Packable[] | { readonly [key: string]: Packable };

export function pack(value: Packable): Buffer {
  if (typeof value === 'string') {
    const text = Buffer.from(value);
    return Buffer.concat([head(text.length, { fixed: [0xa0, 31], short: 0xda, long: 0xdb }), text]);
  }
  if (typeof value === 'number') return number(0xce, value);
  if (value instanceof EventTime) {
    return Buffer.concat([Buffer.from([0xd7, 0x00]), number(undefined, value.seconds), number(undefined, value.nanos)]);
  }
  if (Array.isArray(value)) {
    return Buffer.concat([head(value.length, { fixed: [0x90, 15], short: 0xdc, long: 0xdd }), ...value.map(pack)]);
  }
  const entries = Object.entries(value);
  const parts = entries.flatMap(([key, one]) => [pack(key), pack(one)]);
  return Buffer.concat([head(entries.length, { fixed: [0x80, 15], short: 0xde, long: 0xdf }), ...parts]);
}

/** Encodes a number in 32 bits, after the type byte if there is one. */
function number(type: number | undefined, value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return type === undefined ? bytes : Buffer.concat([Buffer.from([type]), bytes]);
}

interface Heads {
  /** The one-byte form: its type bits and the maximum length that it encodes. */
  readonly fixed: readonly [number, number];
  readonly short: number;
  readonly long: number;
}

function head(length: number, { fixed: [type, max], short, long }: Heads): Buffer {
  if (length <= max) return Buffer.from([type | length]);
  return length < 0x10000 ? Buffer.from([short, length >> 8, length & 0xff]) : number(long, length);
}
