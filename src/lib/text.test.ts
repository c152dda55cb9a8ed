import { expect, test } from 'vitest';
import { ClusterError } from './errors.ts';
import { asSentence, humanSize, printable, quote, shellArgument } from './text.ts';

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

test('a sentence gets a capital, but a name, an image or a URL at its start does not', () => {
  expect(['node n1 is down', 'failed: no space'].map((text) => asSentence(text, 'no'))).toEqual([
    'Node n1 is down',
    'Failed: no space',
  ]);
  for (const text of ['app_db.1 waits', 'nginx:1.27 is missing', 'http://a.localhost is down'])
    expect(asSentence(text)).toBe(text);
  expect(asSentence('ledger is stopped', 'ledger')).toBe('ledger is stopped');
  expect(asSentence('job job: missed a run', 'job')).toBe('Job job: missed a run');
});

test('a size takes the next unit at each power of its base', () => {
  expect([0, 999, 1000, 1e9, 1e18].map((bytes) => humanSize(bytes))).toEqual(['0B', '999B', '1kB', '1GB', '1000PB']);
  expect([1023, 1024, 12_300_000].map((bytes) => humanSize(bytes, 1024))).toEqual(['1023B', '1KiB', '11.73MiB']);
});

test('a word for the shell has quotes where it needs them, or on request', () => {
  expect(['/a/b', '', "it's $A"].map((word) => shellArgument(word))).toEqual(['/a/b', "''", "'it'\\''s $A'"]);
  expect(shellArgument('/a/b', { alwaysQuote: true })).toBe("'/a/b'");
});
