import { expect, test } from 'vitest';
import { isAskedFor, isIgnored, writeRule } from './dockerignore.ts';

test.each(['a', '/a/', './a/b', '*', '**', '**/*.txt', 'a/**/b/k?y.[s-u]xt', '\ufeffa \r\n', '!a\na', 'a\n!b'])(
  '%j ignores a/b/key.txt',
  (rules) => expect(isIgnored(rules, 'a/b/key.txt')).toBe(true),
);

test.each(['', '.', '/', 'key.txt', '*.txt', 'b', 'a/b/key', 'a/b/k.y.txt', '#a', '*\n! a/b', '[', '[z-a]'])(
  '%j lets a/b/key.txt in',
  (rules) => expect(isIgnored(rules, 'a/b/key.txt')).toBe(false),
);

test.each(['#key', '!key', 'k[1]*', 'a b/(ü)+'])('the rule for %j ignores it', (path) => {
  expect(isIgnored(writeRule(path), path)).toBe(true);
});

test.each([
  ['!/.env', '.env', true],
  ['*\n! .env*', '.env', true],
  ['!**/.env', 'api/.env', true],
  ['.env', '.env', false],
  ['#!.env', '.env', false],
  ['*\n!api', 'api/.env', false],
])('whether %j asks for %s is %s', (rules, path, isAsked) => {
  expect(isAskedFor(rules, path)).toBe(isAsked);
});
