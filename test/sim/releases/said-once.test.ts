/** A command that fails says each thing once, and ends with what runs and the next command. */
import { expect, test } from 'vitest';
import { describeServer, describeShop, Rig } from './rig.ts';

const count = (text: string, part: string): number => text.split(part).length - 1;
const lastLines = (text: string, lines: number): string[] => text.trimEnd().split('\n').slice(-lines);

test('a deploy that rolls back gives its cause and its changed secret once', async () => {
  const rig = await Rig.open({ web: describeServer('web:1', { secrets: ['pw'] }, { failure_action: 'rollback' }) });
  await rig.run('secret update shop_pw -', 'by hand');
  const diff = await rig.run('stack diff --resolve-image never shop');
  expect(diff.text.match(/a new version.*/g)).toEqual(['a new version (undoes a change made by hand)']);
  const { text } = await rig.deploy({ web: 'bad:2' });
  const counts = ['a new version', 'early termination', 'non-zero exit'].map((part) => count(text, part));
  expect(counts, text).toEqual([1, 1, 1]);
  expect(lastLines(text, 4)).toEqual([
    'shop_web: Error: service rolled back',
    expect.stringMatching(/^Task \w+: failed: non-zero exit \(1\)$/),
    'shop_web now runs revision 4 (web:1) in 1 task: the version from before this change',
    'To learn more, run "tscluster service explain shop_web"',
  ]);
});

test('a new service that keeps crashing, and a rollback that fails, give their cause once', async () => {
  const rig = await Rig.open({ web: describeServer('web:1') });
  const paused = await rig.deploy({ web: 'bad:2' });
  expect(lastLines(paused.text, 1)[0]).toContain('"tscluster stack rollback shop"');
  rig.refuse('web:1', 'web');
  const back = await rig.run('stack rollback shop');
  rig.services.web = describeServer('web:3');
  rig.services.mail = describeServer('bad:1');
  const created = await rig.deploy();
  for (const { code, text } of [paused, back, created])
    expect([code, count(text, 'non-zero exit')], text).toEqual([1, 1]);
});

test('a deploy whose migration fails advises the rollback once, in its last line', async () => {
  const rig = await Rig.open(describeShop());
  const { text } = await rig.deploy({ migrate: 'bad:2', api: 'api:2' });
  expect([count(text, 'stack rollback'), count(lastLines(text, 1)[0], 'stack rollback')], text).toEqual([1, 1]);
  expect(lastLines(text, 1)[0]).toContain('The update of shop_api was dropped');
});

test('a repeated rotation shows no crash of the one before, and is not called code', async () => {
  const rig = await Rig.open(describeShop());
  rig.refuse('second', 'api');
  const failed = await rig.run('secret update shop_pw -', 'second');
  expect(failed.text).toContain('The update of shop_web was dropped');
  rig.refused.clear();
  const { code, text } = await rig.run('secret update shop_pw -', 'second');
  expect([code, text]).toEqual([0, expect.not.stringMatching(/non-zero exit|code of/)]);
});
