import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { entriesOf } from './env-file.ts';
import { parseVariables, withVariables } from './settings.ts';

const options = { seed: 32, numRuns: 300 };
const text = fc.string({ unit: fc.constantFrom(...'ABü \t\n\r#;=$`"\'\\'), maxLength: 30 });
const variables = fc.dictionary(fc.stringMatching(/^[A-C]{1,2}$/), text);

test('saved values come back, and the others stay', async () => {
  const property = fc.property(variables, variables, (first, second) => {
    expect(parseVariables(withVariables(withVariables('# note\n', first), second))).toEqual({ ...first, ...second });
  });
  await fc.assert(property, options);
});

test('any text is entries, comments and blanks, and each entry knows its line', async () => {
  const property = fc.property(text, (written) => {
    let from = 0;
    for (const { start, end, line } of [...entriesOf(written), { start: written.length, end: 0, line: undefined }]) {
      expect(
        written
          .slice(from, start)
          .replace(/[#;].*/g, '')
          .trim(),
      ).toBe('');
      if (line !== undefined) expect(written.slice(0, start).split(/\r\n?|\n/)).toHaveLength(line);
      from = end;
    }
  });
  await fc.assert(property, options);
});

test('a value with a million blanks is read', () => {
  expect(parseVariables(`A=a${' '.repeat(1e6)}b `)['A']).toHaveLength(1e6 + 2);
});
