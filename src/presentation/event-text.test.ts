import { expect, test } from 'vitest';
import { describeEvent, hideExecArguments, isBookkeeping } from './event-text.ts';

const makeUpdate = (Type, Attributes) => ({ Type, Action: 'update', Actor: { Attributes } });

test('a digest does not look like a commit', () => {
  const event = makeUpdate('service', { 'image.old': 'api:1', 'image.new': `api:2@sha256:${'a'.repeat(64)}` });
  expect(describeEvent(event).text).toBe('Image api:1 → api:2@sha256:aaaaaaaaaaaa');
});

test.each([
  [
    { by: 'leader', backup: 'failed', message: 'backup failed' },
    { level: 'critical', text: 'Backup failed' },
  ],
  [
    { by: 'socket@n1', rebalanced: '0/2' },
    { level: 'idle', text: 'Rebalancing: 0/2 moved' },
  ],
  [{ by: 'socket@n1', bookkeeping: 'true' }, 'hidden'],
  // As 0.4.0 has recorded them.
  [{ by: 'leader' }, 'hidden'],
  [{ by: 'socket@n1' }, { level: 'idle', text: 'Updated' }],
])('an update of the cluster with %j is %j', (attributes, shown) => {
  const event = makeUpdate('cluster', attributes);
  expect(isBookkeeping(event) ? 'hidden' : describeEvent(event)).toEqual(shown);
});

test.each([
  ['exec_start: mysql -ppw', 'Ran mysql (hidden)'],
  ['exec_start: KEY=pw app', 'Ran (hidden)'],
  ['exec_start: sh', 'Ran sh'],
  ['exec_start', 'Ran a command'],
])('without its arguments, "%s" reads "%s"', (Action, text) => {
  const event = hideExecArguments({ Type: 'container', Action, status: Action });
  expect(describeEvent(event).text).toBe(text);
  expect(JSON.stringify(event)).not.toContain('pw');
});
