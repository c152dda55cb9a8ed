import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { decodeText } from '../../lib/decode.ts';
import { ClusterError } from '../../lib/errors.ts';
import { parseDotenv, parseRaw } from './env-lines.ts';

function dotenv(text: string, warnings: string[] = []) {
  const values = new Map<string, string | null>();
  const lookUp = (name: string) => (name === 'SHELL' ? 'sh' : (values.get(name) ?? undefined));
  for (const { name, value } of parseDotenv(text, { file: 'f', lookUp, warn: (one) => warnings.push(one) }))
    values.set(name, value);
  return Object.fromEntries(values);
}

const raw = (text: string) => Object.fromEntries(parseRaw(text, 'f').map(({ name, value }) => [name, value]));

describe("Compose's syntax", () => {
  test.each([
    ['A="pa\\$word"', 'pa$word'],
    ["A='it\\'s'", "it's"],
    ["A='a\\\\'", 'a\\\\'],
    ['A="a\\\\"', 'a\\'],
    ['A="x"#c', 'x'],
    ['A=x#c # d', 'x#c'],
    ['A=x\t# c', 'x\t# c'],
    ['A= # c', '# c'],
    ['A: 1', '1'],
    ['export\tA = a b \u00a0', 'a b'],
    ['A=a\\n"b"', 'a\\n"b"'],
    ['A="\\a\\b\\f\\n\\r\\t\\v\\c\\x41\\0101\\012"', '\x07\b\f\n\r\t\v\\c\\x41A\\12'],
    ['A="one\n# two"', 'one\n# two'],
    ["B='b' A=$B$$B${SHELL:+!}", 'b$B!'],
    ['A=${SHELL:-{"a":1}}${NONE:-{"a":1}}', 'sh{"a":1}'],
    ['A=$1$', '$1$'],
    ['A', null],
  ])('%j gives %j', (text, value) => expect(dotenv(`# first\n${text}\n`)['A']).toBe(value));

  test('names may have dots, dashes, brackets and any letter', () => {
    expect(dotenv('a.b-c[0]=1\nÜ=2\nexport=3\nexported=4')).toEqual({
      'a.b-c[0]': '1',
      Ü: '2',
      export: '3',
      exported: '4',
    });
  });

  test.each([
    ['A="hush\nB=1', 'the value of A has an unterminated quote: add the closing "'],
    ['A=${NOPE:?give it}', 'A: required variable NOPE is missing a value: give it'],
    ['A=hush${', 'the value of A has an invalid ${…}: for a plain $, put the value in single quotes'],
    ['set A=hush', 'a name cannot contain a space: write NAME=value, or # for a comment'],
    ['\ufeffA=hush', 'the line has an invisible byte order mark, as where files were joined: type it again'],
    ['hush/hush', 'a name cannot contain "/": write NAME=value, or # for a comment'],
  ])('%j is refused with its line, and without its value', (text, reason) => {
    expect(() => dotenv(`X="1\n2"\n${text}`)).toThrow(new ClusterError('invalid', `f:3: ${reason}`));
  });

  test('a variable that is not set is named only if it cannot be the rest of a password', () => {
    const warnings: string[] = [];
    expect(dotenv('A=${HOST}\nB=pa$hush\nC=${X:-}', warnings)).toEqual({ A: '', B: 'pa', C: '' });
    expect(warnings).toEqual([
      expect.stringMatching(/^f:1: A uses HOST, which is not set/),
      expect.stringMatching(/^f:2: B uses a variable that is not set/),
    ]);
  });
});

describe('properties', () => {
  const options = { seed: 32, numRuns: 300 };
  const textOf = (...pieces: string[]) => fc.string({ unit: fc.constantFrom(...pieces), maxLength: 16 });
  const marks = [...'aü😀 \t#=:$"\'{}-?\\0n'];
  const variablesOf = (value: fc.Arbitrary<string>) => fc.dictionary(fc.stringMatching(/^[A-Z][\w.]{0,5}$/), value);
  const saved = fc.record({
    end: fc.constantFrom('\n', '\r\n'),
    encoding: fc.constantFrom('utf8', 'utf16le'),
    gap: fc.constantFrom('', '\n', '  # "c\n'),
  });
  const file = (lines: string[], { end, encoding, gap }: { end: string; encoding: BufferEncoding; gap: string }) =>
    decodeText(
      Buffer.from(`\ufeff${lines.map((line) => `${gap}${line}\n`).join('')}`.replaceAll('\n', end), encoding),
      'f',
    );

  test('any value comes back from double quotes, however the file is saved', async () => {
    const property = fc.property(variablesOf(textOf(...marks, '\n')), saved, (variables, form) => {
      const lines = Object.entries(variables).map(([name, value]) => `${name}="${value.replace(/[\\"$]/g, '\\$&')}"`);
      expect(dotenv(file(lines, form))).toEqual(variables);
    });
    await fc.assert(property, options);
  });

  test('any value of one line comes back from the raw syntax, however the file is saved', async () => {
    const property = fc.property(variablesOf(textOf(...marks)), saved, (variables, form) => {
      const lines = Object.entries(variables).map(([name, value]) => `${name}=${value}`);
      expect(raw(file(lines, form))).toEqual(variables);
    });
    await fc.assert(property, options);
  });

  test.each([dotenv, raw])('any text gives values or names a line, and no message has a value (%#)', async (parse) => {
    const property = fc.property(
      textOf(...marks, '\n', 'export '),
      textOf(...marks.filter((mark) => !'{?'.includes(mark))),
      (before, after) => {
        const said: string[] = [];
        try {
          parse(`${before.replaceAll('?', '')}\nA=hush${after}hush\n`, said);
        } catch (error) {
          expect(error).toMatchObject({ kind: 'invalid', message: expect.stringMatching(/^f:\d+: |line \d+ /) });
          said.push(String(error));
        }
        expect(said.filter((text) => /=hush|hush["']/.test(text))).toEqual([]);
      },
    );
    await fc.assert(property, options);
  });
});
