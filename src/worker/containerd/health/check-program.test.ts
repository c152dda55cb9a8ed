import { expect, test } from 'vitest';
import { findShellProgram } from './check-program.ts';

test.each([
  ['curl -f http://localhost/', 'curl'],
  ['curl -f "http://localhost/?a=1&b=2" >/dev/null 2>&1 || exit 1\n', 'curl'],
  ['/usr/bin/wget -qO- localhost | grep -q ok', '/usr/bin/wget'],
  ['pg_isready && redis-cli ping || false', 'pg_isready'],
  ['curl localhost || wget localhost', undefined],
  ['curl localhost; test -e /ready', undefined],
  ['curl localhost\ntest -e /ready', undefined],
  ['PGUSER=app pg_isready', undefined],
  ['$CHECK --now', undefined],
  ['! curl localhost', undefined],
])('the check %j depends on %s', (script, program) => {
  expect(findShellProgram(['/bin/sh', '-c', script])?.program).toBe(program);
});

test('the argument of another program is no shell command', () => {
  expect([['python', '-c', 'import app'], ['curl', 'localhost'], ['sh']].map(findShellProgram)).toEqual(
    Array(3).fill(undefined),
  );
});
