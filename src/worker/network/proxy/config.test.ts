/** `test/contract/proxy*` has HAProxy act on these rules. */
import { expect, test } from 'vitest';
import { configText } from './config.ts';

const setup = { dir: '/run/proxy', addresses: ['0.0.0.0'], ports: { http: 80, https: 443 }, threads: 1, files: 4096 };
const lines = configText({ ...setup, silenceMs: 60_000 }, 'stamp', new Map())
  .split('\n')
  .map((line) => line.trim());

test('only a request that changes nothing, and has no body, may reach a task twice', () => {
  const [rule, ...others] = lines.filter((line) => line.includes('set-var(txn.repeatable)'));
  expect(others).toEqual([]);
  expect(/ if \{ method ([A-Z ]+) \} !has_body/.exec(rule)?.[1].split(' ')).toEqual(['GET', 'HEAD', 'OPTIONS']);
  expect(lines).toContain('http-request disable-l7-retry if !{ var(txn.repeatable) -m found }');
});
