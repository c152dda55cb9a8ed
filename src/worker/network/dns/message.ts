/**
 * DNS messages (RFC 1035, EDNS of RFC 6891) as far as this server needs them. Of a query it reads
 * the question and the head of the OPT record, and skips all data of records, which may be costly
 * to decode. Answers repeat the question byte by byte and point to its name, so 60 addresses fit
 * into one packet.
 */
import { parseAddress } from '../../../model/values/ip.ts';

export const rcode = {
  ok: 0,
  format: 1,
  failure: 2,
  unknownName: 3,
  unsupported: 4,
  refused: 5,
  badVersion: 16,
} as const;
export type Rcode = (typeof rcode)[keyof typeof rcode];

export const recordType = { a: 1, ns: 2, soa: 6, ptr: 12, txt: 16, aaaa: 28, any: 255, caa: 257 } as const;
const classInternet = 1;
const optType = 41;

const headerBytes = 12;
const recordHeadBytes = 10;
const nameBytesMax = 255;
/**
 * UDP size limits: without EDNS, and the cap with EDNS that avoids fragments (DNS flag day 2020).
 */
const plainBytes = 512;
export const udpBytesMax = 1232;
/** The longest query. Real ones have less than 600 bytes. */
export const queryBytesMax = 4_096;
export const messageBytesMax = 65_535;

const flag = { response: 0x8000, authoritative: 0x0400, truncated: 0x0200, recursionWanted: 0x0100, recursion: 0x0080 };
const checkingDisabled = 0x0010;
/** Among the flags of the OPT record. */
const dnssecOk = 0x8000;

export interface Query {
  readonly id: number;
  readonly flags: number;
  /** The name as asked, without the dot at the end. */
  readonly name: string;
  readonly type: number;
  readonly isInternet: boolean;
  /** The raw question section. */
  readonly question: Buffer;
  readonly edns?: { readonly version: number; readonly wantsDnssec: boolean };
  /** The largest UDP response that the client accepts. */
  readonly udpBytes: number;
}

/**
 * What to do with a query that cannot be read: `drop` it without an answer, or refuse it with this
 * code.
 */
export type Unreadable = { readonly refuse: Rcode | 'drop' };

export function readQuery(packet: Buffer): Query | Unreadable {
  if (packet.length < headerBytes || (packet.readUInt16BE(2) & flag.response) !== 0) return { refuse: 'drop' };
  const flags = packet.readUInt16BE(2);
  if (((flags >> 11) & 0xf) !== 0) return { refuse: rcode.unsupported };
  const [questions, answers, authorities, additionals = 0] = [4, 6, 8, 10].map((at) => packet.readUInt16BE(at));
  const isPlain = questions === 1 && answers === 0 && authorities === 0 && additionals <= 2;
  if (!isPlain || packet.length > queryBytesMax) return { refuse: rcode.format };
  const name = readName(packet, headerBytes);
  // The question's name is the packet's first, so it cannot be compressed.
  if (name === undefined || name.isCompressed || name.end + 4 > packet.length) return { refuse: rcode.format };
  const end = name.end + 4;
  const options = listRecordHeads(packet, end, additionals)?.filter((head) => head.readUInt16BE(0) === optType);
  if (options === undefined || options.length > 1) return { refuse: rcode.format };
  const query: Query = {
    id: packet.readUInt16BE(0),
    flags,
    name: name.labels.join('.') || '.',
    type: packet.readUInt16BE(end - 4),
    isInternet: packet.readUInt16BE(end - 2) === classInternet,
    question: packet.subarray(headerBytes, end),
    udpBytes: plainBytes,
  };
  const [opt] = options;
  if (opt === undefined) return query;
  const udpBytes = Math.min(Math.max(opt.readUInt16BE(2), plainBytes), udpBytesMax);
  return { ...query, udpBytes, edns: { version: opt.readUInt8(5), wantsDnssec: (opt.readUInt16BE(6) & dnssecOk) > 0 } };
}

interface Name {
  readonly labels: readonly string[];
  /** The offset after the name. */
  readonly end: number;
  /** Whether a pointer to further labels ends the name. */
  readonly isCompressed: boolean;
}

/** Reads the name at this offset, and follows no pointer. Undefined: the name is malformed. */
function readName(packet: Buffer, start: number): Name | undefined {
  const labels: string[] = [];
  for (let at = start; at < packet.length && at - start < nameBytesMax;) {
    const length = packet.readUInt8(at);
    if (length === 0) return { labels, end: at + 1, isCompressed: false };
    if (length > 63) return length >= 0xc0 ? { labels, end: at + 2, isCompressed: true } : undefined;
    labels.push(packet.toString('utf8', at + 1, at + 1 + length));
    at += length + 1;
  }
  return undefined;
}

/**
 * Lists the fixed fields of `count` records: type, class, TTL and the length of the data.
 * Undefined: a record is malformed or cut off.
 */
function listRecordHeads(packet: Buffer, start: number, count: number): readonly Buffer[] | undefined {
  const heads: Buffer[] = [];
  for (let at = start; heads.length < count;) {
    const name = readName(packet, at);
    if (name === undefined || name.end + recordHeadBytes > packet.length) return undefined;
    const head = packet.subarray(name.end, name.end + recordHeadBytes);
    at = name.end + recordHeadBytes + head.readUInt16BE(8);
    if (at > packet.length) return undefined;
    heads.push(head);
  }
  return heads;
}

export interface Reply {
  readonly rcode: Rcode;
  readonly records?: readonly Rdata[];
  readonly ttlSeconds?: number;
  readonly authoritative?: boolean;
}

export interface Rdata {
  readonly type: number;
  readonly data: Buffer;
}

/** Encodes a reply within `bytesMax`. Sets the TC bit if some records do not fit. */
export function writeReply(query: Query, reply: Reply, bytesMax: number): Buffer {
  const { records = [], ttlSeconds = 0 } = reply;
  const optBytes = query.edns === undefined ? 0 : 11;
  const room = bytesMax - headerBytes - query.question.length - optBytes;
  const count = fitting(records, room);
  const parts = [query.question, ...records.slice(0, count).map((record) => recordBytes(record, ttlSeconds))];
  if (query.edns !== undefined) parts.push(optBytesOf(reply.rcode, query.edns.wantsDnssec));
  const truncated = count < records.length ? flag.truncated : 0;
  const authoritative = reply.authoritative === true ? flag.authoritative : 0;
  const header = headerOf(query.id, query.flags, truncated | authoritative | (reply.rcode & 0xf));
  header.writeUInt16BE(1, 4);
  header.writeUInt16BE(count, 6);
  header.writeUInt16BE(query.edns === undefined ? 0 : 1, 10);
  return Buffer.concat([header, ...parts]);
}

/** Encodes the answer to a query that could not be read. The answer has only a header. */
export function writeRefusal(packet: Buffer, code: Rcode): Buffer {
  return headerOf(packet.readUInt16BE(0), packet.readUInt16BE(2), code);
}

export function addressData(address: string): Rdata | undefined {
  const parsed = parseAddress(address);
  if (parsed === undefined) return undefined;
  const digits = parsed.family === 4 ? 8 : 32;
  const data = Buffer.from(parsed.value.toString(16).padStart(digits, '0'), 'hex');
  return { type: parsed.family === 4 ? recordType.a : recordType.aaaa, data };
}

/**
 * Encodes a name as the data of a PTR record. Returns undefined if the name is no valid DNS name.
 */
export function pointerData(name: string): Rdata | undefined {
  const labels = name.split('.').map((label) => Buffer.from(label));
  if (labels.some(({ length }) => length === 0 || length > 63)) return undefined;
  const data = Buffer.concat([...labels.flatMap((label) => [Buffer.of(label.length), label]), Buffer.of(0)]);
  return data.length > 255 ? undefined : { type: recordType.ptr, data };
}

/** Encodes a text of at most 255 bytes as the data of a TXT record. */
export function textData(text: string): Rdata {
  const bytes = Buffer.from(text);
  return { type: recordType.txt, data: Buffer.concat([Buffer.of(bytes.length), bytes]) };
}

/** Whether the packet answers the question that was asked with this id. */
export function answers(packet: Buffer, id: number, question: Buffer): boolean {
  if (packet.length < headerBytes + question.length || packet.readUInt16BE(0) !== id) return false;
  if ((packet.readUInt16BE(2) & flag.response) === 0 || packet.readUInt16BE(4) !== 1) return false;
  const echoed = packet.subarray(headerBytes, headerBytes + question.length);
  return (
    echoed.equals(question) || echoed.toString('latin1').toLowerCase() === question.toString('latin1').toLowerCase()
  );
}

export function isTruncated(packet: Buffer): boolean {
  return (packet.readUInt16BE(2) & flag.truncated) !== 0;
}

export function rcodeOf(packet: Buffer): number {
  return packet.readUInt16BE(2) & 0xf;
}

export function withId(packet: Buffer, id: number): Buffer {
  const copy = Buffer.from(packet);
  copy.writeUInt16BE(id, 0);
  return copy;
}

/** Returns the answer as that of a server which resolves no names for others. */
export function withoutRecursion(packet: Buffer): Buffer {
  const copy = Buffer.from(packet);
  copy.writeUInt16BE(packet.readUInt16BE(2) & ~flag.recursion, 2);
  return copy;
}

/** Puts the message's length in front of it, as DNS over TCP requires. */
export function withLength(message: Buffer): Buffer {
  const length = Buffer.alloc(2);
  length.writeUInt16BE(message.length, 0);
  return Buffer.concat([length, message]);
}

function headerOf(id: number, queryFlags: number, flags: number): Buffer {
  const header = Buffer.alloc(headerBytes);
  const retained = queryFlags & (0x7800 | flag.recursionWanted | checkingDisabled);
  header.writeUInt16BE(id, 0);
  header.writeUInt16BE(flag.response | flag.recursion | retained | flags, 2);
  return header;
}

function fitting(records: readonly Rdata[], room: number): number {
  let left = room;
  const at = records.findIndex(({ data }) => {
    left -= 12 + data.length;
    return left < 0;
  });
  return at < 0 ? records.length : at;
}

function recordBytes({ type, data }: Rdata, ttlSeconds: number): Buffer {
  const head = Buffer.alloc(12);
  // A compression pointer to the question's name, which follows the header.
  head.writeUInt16BE(0xc000 | headerBytes, 0);
  head.writeUInt16BE(type, 2);
  head.writeUInt16BE(classInternet, 4);
  head.writeUInt32BE(ttlSeconds, 6);
  head.writeUInt16BE(data.length, 10);
  return Buffer.concat([head, data]);
}

function optBytesOf(code: Rcode, wantsDnssec: boolean): Buffer {
  const opt = Buffer.alloc(11);
  opt.writeUInt16BE(optType, 1);
  opt.writeUInt16BE(udpBytesMax, 3);
  opt.writeUInt8(code >> 4, 5);
  opt.writeUInt16BE(wantsDnssec ? dnssecOk : 0, 7);
  return opt;
}
