import { expect, test } from 'vitest';
import { encodeErrorPage } from './error-page.ts';

const encode = (html) => Buffer.from(encodeErrorPage(Buffer.from(html).toString('base64')), 'base64').toString();

test.each([
  ['<p>Bald\r\nzurück\n', '<p>Bald zurück '],
  ['<PRE\nid=a>a\n<b\nid=b>b</b></pre>\n', '<PRE id=a>a&#10;<b id=b>b</b></pre> '],
  ['<script>// a\nb()</script>\n<p>\n', '<script>// a\u2028b()</script> <p> '],
])('the page %j loses its line breaks, but not what they mean', (html, expected) => {
  expect(encode(html)).toBe(expected);
});

test('a page of line breaks still fits into a command', () => {
  expect(encode(`<pre>${'\n'.repeat(16_000)}`)).toHaveLength(16_005);
});
