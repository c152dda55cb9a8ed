import * as fc from 'fast-check';
import ipaddr from 'ipaddr.js';
import { expect, test } from 'vitest';
import { formatAddress, parseAddress } from './ip.ts';

test('an IPv4 address is read and written as the library does it', async () => {
  const odd = fc.constantFrom('', '00', '01', '256', '0x1', ' 1', '1\n', '-1');
  const part = fc.oneof({ arbitrary: fc.nat(255).map(String), weight: 9 }, { arbitrary: odd, weight: 1 });
  const texts = fc.array(part, { minLength: 3, maxLength: 5 }).map((parts) => parts.join('.'));
  const property = fc.property(texts, (text) => {
    const parsed = parseAddress(text);
    expect(parsed !== undefined).toBe(ipaddr.IPv4.isValidFourPartDecimal(text));
    if (parsed === undefined) return;
    expect(parsed.value).toBe(BigInt(Buffer.from(ipaddr.parse(text).toByteArray()).readUInt32BE()));
    expect(formatAddress(parsed.family, parsed.value)).toBe(text);
  });
  await fc.assert(property, { seed: 1, numRuns: 1_000 });
});

test('an IPv4 address within an IPv6 one stays IPv6', () => {
  expect(parseAddress('::ffff:10.0.0.1')).toEqual({ family: 6, value: 0xffff_0a00_0001n });
  expect(formatAddress(6, 0xffff_0a00_0001n)).toBe('::ffff:a00:1');
});
