import { expect, test } from 'vitest';
import { mergeByCause } from './problem.ts';

const held = (name, level, code = 'migration-failed') => ({
  code,
  subject: { kind: 'service', id: name, name },
  level,
  check: 'services',
  text: `${name} waits`,
  remedy: [],
  cause: 'migrate',
});

// Seed 7000941: the notification named only the first of two services that were down.
test('a merged problem names each further service that its cause keeps down', () => {
  const problems = [
    held('migrate', 'critical', 'given-up'),
    held('api', 'critical'),
    held('site', 'warning'),
    held('worker', 'critical'),
    held('mail', 'critical', 'dependency-failed'),
  ];
  expect(mergeByCause(problems)).toMatchObject([{ level: 'critical', text: 'api waits; also down: worker and mail' }]);
  expect(mergeByCause(problems.slice(0, 3))).toMatchObject([{ text: 'api waits' }]);
});
