import { validateHeaderValue } from 'node:http';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { damageBytes, damageDocument, holds, textOf, writeJson } from '../../../test/support/properties.ts';
import { parseChallenges, parseToken, tokenUrl } from './auth.ts';

const blanks = fc.constantFrom('', ' ', '\t');
/** A list of HTTP may have empty elements. Node.js also makes one of a header that is sent twice, once empty. */
const commas = fc.constantFrom(',', ', ', ' , ', ', , ');
const parameters = fc.record({
  name: fc.constantFrom('realm', 'Service', 'scope', 'error', 'constructor'),
  value: textOf('a', 'https://a.test/t?x=1', ' ', ',', '=', '"', '\\', 'Basic '),
  isQuoted: fc.boolean(),
  blank: blanks,
});
const challenges = fc.record({
  scheme: fc.constantFrom('Bearer', 'BASIC', 'Negotiate'),
  /** Parameters, or one word of base64. */
  rest: fc.oneof(fc.array(parameters, { maxLength: 3 }), fc.constantFrom('YWJj', 'YWI=', 'a/+b==')),
});

function writeParameter({ name, value, isQuoted, blank }): string {
  const written = isQuoted || !/^[^\s,"=][^\s,"]*$/.test(value) ? `"${value.replace(/["\\]/g, '\\$&')}"` : value;
  return `${name}${blank}=${blank}${written}`;
}

const headers = fc.tuple(fc.array(challenges, { minLength: 1, maxLength: 3 }), commas).map(([all, comma]) => ({
  header: all
    .map(({ scheme, rest }) => `${scheme} ${Array.isArray(rest) ? rest.map(writeParameter).join(comma) : rest}`)
    .join(comma),
  expected: all.map(({ scheme, rest }) => ({
    scheme: scheme.toLowerCase(),
    parameters: Array.isArray(rest) ? rest.map(({ name, value }) => [name.toLowerCase(), value]) : [],
  })),
}));

holds('challenges come back, however HTTP lets them be written', headers, ({ header, expected }) => {
  const found = parseChallenges(header).map((one) => [one.scheme, new Map(Object.entries(one.parameters))]);
  expect(found).toEqual(expected.map((one) => [one.scheme, new Map(one.parameters)]));
});

holds(
  'a damaged header gives challenges of texts, from which a request for a token can be built',
  damageBytes(headers.map(({ header }) => Buffer.from(header))),
  (bytes) => {
    for (const challenge of parseChallenges(bytes.toString('latin1'))) {
      expect(challenge.scheme).toMatch(/^[^\sA-Z,="]+$/);
      expect(Object.values(challenge.parameters).filter((value) => typeof value !== 'string')).toEqual([]);
      expect(() => tokenUrl(challenge, 'scope', 'me')).not.toThrow();
    }
  },
);

test.each(['Negotiate YWI=, ', 'Negotiate a/+b==, ', 'Basic realm="x", , ', 'Basic realm="x", charset=, '])(
  'a challenge after %j is found',
  (before) => {
    expect(parseChallenges(`${before}Bearer realm="r"`).slice(1)).toEqual([
      { scheme: 'bearer', parameters: { realm: 'r' } },
    ]);
  },
);

const answers = fc.record({
  name: fc.constantFrom('token', 'access_token'),
  value: fc.string({ minLength: 1 }),
  seconds: fc.integer({ min: 1, max: 1e9 }),
});
const toDocument = ({ name, value, seconds }) => ({ [name]: value, expires_in: seconds });

holds('a token comes back', answers, (answer) => {
  const { value, seconds } = answer;
  expect(parseToken(writeJson(toDocument(answer)))).toEqual({ value, lifetimeMs: seconds * 1000 });
});

const documents = answers.map(toDocument);
holds(
  'a damaged answer has no token, or one that fits into a header and expires',
  fc.oneof(
    damageDocument(documents).map(writeJson),
    damageBytes(documents.map((document) => Buffer.from(writeJson(document)))).map(String),
  ),
  (body) => {
    const token = parseToken(body);
    if (token === undefined) return;
    validateHeaderValue('Authorization', `Bearer ${token.value}`);
    expect(Number.isFinite(token.lifetimeMs) && token.lifetimeMs > 0, `${token.lifetimeMs} ms`).toBe(true);
  },
  1000,
);

test('a token that no header can carry is none, and an endless one has the default lifetime', () => {
  for (const token of ['a\r\nb', '€']) expect(parseToken(JSON.stringify({ token }))).toBeUndefined();
  expect(parseToken('{"token":"t","expires_in":1e999}')).toEqual({ value: 't', lifetimeMs: 60_000 });
});
