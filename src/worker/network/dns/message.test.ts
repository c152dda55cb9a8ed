import { encode } from 'dns-packet';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { damageBytes, holds } from '../../../../test/support/properties.ts';
import { rcode, readQuery } from './message.ts';

const pointerToQuestion = Buffer.of(0xc0, 12);
const root = Buffer.of(0);
const malformed = { refuse: rcode.format };

function writeRecord(name: Buffer, type: number, data: Uint8Array, fields = Buffer.alloc(6)): Buffer {
  return Buffer.concat([name, Buffer.of(0, type), fields, Buffer.of(data.length >> 8, data.length & 255), data]);
}

function writeQuery(name: string, records: readonly Buffer[] = []): Buffer {
  const packet = Buffer.concat([encode({ id: 7, questions: [{ name, type: 'TXT' }] }), ...records]);
  packet.writeUInt16BE(records.length, 10);
  return packet;
}

const names = fc.array(fc.stringMatching(/^[\w-]{1,63}$/), { maxLength: 3 }).map((labels) => labels.join('.') || '.');
const anyData = fc.uint8Array({ maxLength: 1_500, size: 'max' });
/** A, TXT, NSEC and TSIG, with data that is no such record's. */
const otherRecords = fc
  .tuple(fc.constantFrom(root, pointerToQuestion, Buffer.from('\x03key\0')), fc.constantFrom(1, 16, 47, 250), anyData)
  .map(([name, type, data]) => writeRecord(name, type, data));
const ednsFields = fc.record({ size: fc.nat(65_535), version: fc.nat(255), flags: fc.nat(65_535), data: anyData });
const queries = fc
  .tuple(names, fc.option(ednsFields), fc.option(otherRecords), fc.boolean())
  .map(([name, edns, other, isOptLast]) => {
    const fields = edns && Buffer.of(edns.size >> 8, edns.size, 0, edns.version, edns.flags >> 8, edns.flags);
    const records = [edns && writeRecord(root, 41, edns.data, fields), other].filter((record) => record !== null);
    return { name, edns, packet: writeQuery(name, isOptLast ? records.toReversed() : records) };
  });

holds(
  'a query gives its question and EDNS fields, whatever data its records have',
  queries,
  ({ name, edns, packet }) => {
    const query = readQuery(packet);
    const udpBytes = Math.min(Math.max(edns?.size ?? 0, 512), 1232);
    expect(query).toMatchObject({ id: 7, name, type: 16, isInternet: true, udpBytes });
    expect(query.edns).toEqual(edns ? { version: edns.version, wantsDnssec: edns.flags >= 0x8000 } : undefined);
  },
);

holds('a query that is cut off is refused', fc.tuple(queries, fc.nat()), ([{ packet }, end]) =>
  expect(readQuery(packet.subarray(0, 12 + (end % (packet.length - 12))))).toEqual(malformed),
);

holds('a damaged query is read or refused', damageBytes(queries.map(({ packet }) => packet)), (packet) => {
  const query = readQuery(packet);
  if (!('refuse' in query)) expect(packet.indexOf(query.question, 12)).toBe(12);
});

test('the OPT record of another implementation is read, with its options', () => {
  const options = [{ code: 10, data: Buffer.alloc(8) }];
  const additionals = [{ name: '.', type: 'OPT', udpPayloadSize: 1000, flags: 0x8000, options }];
  const packet = encode({ id: 1, questions: [{ name: 'web', type: 'A' }], additionals });
  expect(readQuery(packet)).toMatchObject({ udpBytes: 1000, edns: { version: 0, wantsDnssec: true } });
});

test('a name has at most 255 bytes, a question no pointer, and a query one OPT record', () => {
  const nameOf = (last: number) => [63, 63, 63, last].map((length) => 'a'.repeat(length)).join('.');
  expect(readQuery(writeQuery(nameOf(61))).name).toBe(nameOf(61));
  expect(readQuery(writeQuery(nameOf(62)))).toEqual(malformed);
  const header = writeQuery('web').subarray(0, 12);
  expect(readQuery(Buffer.concat([header, pointerToQuestion, Buffer.of(0, 1, 0, 1)]))).toEqual(malformed);
  const opt = writeRecord(root, 41, Buffer.alloc(0));
  expect(readQuery(writeQuery('web', [opt, opt]))).toEqual(malformed);
});
