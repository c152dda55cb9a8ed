import { expect, test } from 'vitest';
import { TaskReports } from './failure-report.ts';

const crash = (ID: string, Log: string, code = 3) => ({
  ID,
  ServiceID: 'web',
  Spec: {},
  Status: { State: 'failed', Err: `task: non-zero exit (${code})`, Output: { Log } },
});

test('a wait shows an output again only if more than its numbers has changed', () => {
  const reports = new TaskReports();
  expect(reports.tell(crash('a', '10:00 no database'))).toContain('    | 10:00 no database');
  expect(reports.tell(crash('b', '10:05 no database'))).toEqual(['Task b: failed, as shown above']);
  expect(reports.tell(crash('c', '10:06 no database', 4))).toEqual([
    'Task c: failed: non-zero exit (4)',
    '  Its output is shown above.',
  ]);
  expect(reports.tell(crash('d', '10:07 wrong password'))).toContain('    | 10:07 wrong password');
});
