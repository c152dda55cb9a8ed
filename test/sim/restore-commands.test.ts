/** What the commands that give up files tell their user, and whether it is true. */
import { describe, expect, test } from 'vitest';
import { withBackup } from './backup-run.ts';
import { Shell } from './shell.ts';

describe('a command that gives up the copy of a down node says that its task may still run there', () => {
  const warning = 'node a1 is down, so db.1 may still run there';

  test.each(['volume restore -d data', 'task move --without-data db.1', 'volume rm -f --node a1 data', 'node rm a1'])(
    '%s',
    async (line) => {
      const run = await withBackup();
      await new Shell(run.world).ok('service restart db');
      await run.powerOff('a1');
      run.world.files.giveUp('data', { text: line.includes('restore') ? run.repository.archives()[0].text : '' });
      expect(await new Shell(run.world).ok(line)).toContain(`WARNING: ${warning}`);
    },
  );
});

describe('the other volumes of a task', () => {
  test('are named by the remedy for a lost one, and by its restore before the hold begins', async () => {
    const run = await withBackup({ volumes: ['data', 'log'] });
    const advice = new RegExp(`also use log: .* stop db first, .* --at ${run.repository.runs[0].id}`);
    await run.powerOff('a1');
    await run.world.pass(2_000);
    expect(await new Shell(run.world).ok('service ls')).toMatch(advice);
    for (const { volumes } of run.world.agents) volumes.passMs = 20_000;
    const job = await run.begin({ kind: 'restore', of: { volume: 'data' } });
    await run.step(job, 'restoring');
    expect(job().Warnings).toContainEqual(expect.stringMatching(advice));
  });

  test('need no warning if the command restores them from the same backup', async () => {
    const run = await withBackup({ volumes: ['data', 'log'] });
    await run.powerOff('a1');
    expect(await run.restore('all')).toMatchObject({ Failures: [], Warnings: [expect.stringContaining('is down')] });
  });
});
