import { expect, test } from 'vitest';
import { Complaints } from './failure-reason.ts';

function kept(output: string, RESTIC_REPOSITORY = '/srv/b'): string {
  const complaints = new Complaints({ RESTIC_REPOSITORY, RESTIC_PASSWORD: 'hush-hush-hush' });
  for (const line of output.split('\n')) complaints.add(line);
  return complaints.text;
}

const stack = `github.com/restic/restic/internal/backend/rest.(*Backend).Remove
\tgithub.com/restic/restic/internal/backend/rest/rest.go:352
golang.org/x/sync/errgroup.(*Group).Go.func1
\tgolang.org/x/sync/errgroup/errgroup.go:75
runtime.goexit
\truntime/asm_amd64.s:1594`;

test('the reason stays, and the stack goes, also from JSON', () => {
  const output = `blob not removed: 403\n${stack}`;
  expect([kept(output), kept(JSON.stringify({ message: output }))]).toEqual(Array(2).fill('blob not removed: 403'));
});

test('of many lines, the first and the last three stay', () => {
  expect(kept('Fatal: 1\n2\n3\n4\n5\n5\n6')).toBe('1; 4; 5; 6');
});

test.each([
  [`${'x'.repeat(392)} hush-hush-hush`, '/srv/b'],
  ['Get "https://hush:***@host/config": EOF', 'rest:https://hush:hush@host'],
  ['at https://hush@host/', 'rest:https://hush@host'],
  ['at rest:https://hush:a/b hush@host/', 'rest:https://hush:a/b hush@host/'],
  ['parse "https://me:hush": invalid port ":hush" after host', 'rest:https://me:hush#x@host'],
  ['at rclone::s3,secret_access_key=hush:bucket', 'rclone::s3,secret_access_key=hush:bucket'],
])('no login stays of %j', (output, address) => {
  expect(kept(output, address)).not.toContain('hush');
});
