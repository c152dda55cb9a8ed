import { expect, test } from 'vitest';
import { ClusterError } from './errors.ts';
import { printable, quote } from './text.ts';

test('printable text contains no terminal control sequences', () => {
  expect(printable('a\u001b[2Jb\u009b1mc\u007f\u202ed é 漢 🚀')).toBe('a\\u001b[2Jb\\u009b1mc\\u007f\\u202ed é 漢 🚀');
});

test('an error quotes no more than people read', () => {
  expect(new ClusterError('invalid', 'x'.repeat(1_000_000)).message).toHaveLength(4_001);
});

test('a quotation is one short line', () => {
  expect(quote('a "b"\n')).toBe(String.raw`"a \"b\"\n"`);
  expect(quote('x'.repeat(1_000_000))).toBe(`"${'x'.repeat(60)}…"`);
});
