import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { interpolate } from './interpolate.ts';

const variables = { A: 'a', EMPTY: '', PORT: '8080', N: '3' };

describe('interpolation', () => {
  test.each([
    ['$A-${A}', 'a-a'],
    ['${UNSET}', ''],
    ['${EMPTY:-d} ${EMPTY-d} ${UNSET-d}', 'd  d'],
    ['${A:+yes} ${EMPTY:+yes} ${EMPTY+yes} ${UNSET+yes}', 'yes  yes '],
    ['${A:?needed}', 'a'],
    ['${UNSET:-${A}/${EMPTY:-x}}', 'a/x'],
    ['$$A $${A}', '$A ${A}'],
    ['${UNSET:-a:b-c}', 'a:b-c'],
    ['no variables', 'no variables'],
    ['[ $? -eq 2 ] && echo $(date) $1 $A $', '[ $? -eq 2 ] && echo $(date) $1 a $'],
  ])('%s', (text, expected) => expect(interpolate(text, variables)).toBe(expected));

  test.each(['${', '${}', '${A', '${1}', '${A!b}'])('%j is refused', (text) => {
    expect(() => interpolate(text, variables, ['services', 'web', 'image'])).toThrow(
      /services\.web\.image: invalid interpolation format: .*you may need to escape any \$ with another \$/,
    );
  });

  test('a required variable says its message', () => {
    expect(() => interpolate('${T:?need T}', {}, ['x'])).toThrow('x: required variable T is missing a value: need T');
    expect(() => interpolate('${EMPTY:?}', variables, ['x'])).toThrow('x: required variable EMPTY is missing a value');
  });

  test('any text either gives a string or a clear error', async () => {
    const pieces = fc.array(fc.constantFrom('$', '{', '}', ':', '-', '?', '+', 'A', 'UNSET', ' '), { maxLength: 12 });
    await fc.assert(
      fc.property(pieces, (parts) => {
        try {
          expect(typeof interpolate(parts.join(''), variables)).toBe('string');
        } catch (error) {
          expect(String(error)).toContain('invalid interpolation format');
        }
      }),
      { seed: 7, numRuns: 500 },
    );
  });
});
