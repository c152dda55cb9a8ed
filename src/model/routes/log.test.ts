import { expect, test } from 'vitest';
import { matchesQuery } from './log.ts';

test.each([
  [200, { slowerThanMs: 2_000 }, true],
  [101, { slowerThanMs: 2_000 }, false],
  [101, { slowerThanMs: 2_000, status: '101' }, true],
  [101, {}, true],
])('a long answer with status %i matches %j: %s', (status, query, matches) => {
  const request = { at: 1, durationMs: 34_370, status, client: '', host: 'a.test', method: 'GET', path: '/' };
  expect(matchesQuery(request, query)).toBe(matches);
});
