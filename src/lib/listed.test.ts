import { expect, test } from 'vitest';
import { joinWithAnd, listed } from './listed.ts';

test.each([0, 1, 2, 3, 7])('%i names are joined as in British English', (count) => {
  const names = [...'abcdefg'].slice(0, count);
  expect(joinWithAnd(names)).toBe(new Intl.ListFormat('en-GB').format(names));
});

test('a long list ends with the others', () => {
  expect(listed([...'abcdef'])).toBe('a, b, c, d, e and others');
});
