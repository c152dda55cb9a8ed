/**
 * Moves against recoveries. The owner follows the first advice, and gives no data up, so `Files`
 * objects to any start without the last write. `src/volumes/order.test.ts` has longer histories.
 */
import { expect, test } from 'vitest';
import { dataNotes } from '../../src/problems/testing/data-notes.ts';
import { hasFiles, listCopies } from '../../src/volumes/claims.ts';
import { isAll } from '../support/tier.ts';
import { withBackup } from './backup-run.ts';
import { type Run, specOf, withDb } from './run.ts';
import { Shell } from './shell.ts';

async function passUntilMark(run: Run, host: string, state: string | undefined, volume = 'data'): Promise<void> {
  for (let ms = 0; (await run.host(host).volumes.disk.moves.facts(volume))?.mark?.state !== state; ms++) {
    if (ms > 30_000) expect.fail(`the mark on ${host} is not ${state}`);
    await (state === undefined ? run.world.clock.advance(1) : run.world.pass(20));
  }
}

async function moveTo(run: Run, host: string): Promise<void> {
  expect(await run.move(host)).toBe('');
  await run.until('it has moved', () => run.at() === host);
  await run.world.pass(500);
}

async function followAdvice(run: Run): Promise<void> {
  for (let looks = 0; looks < 10 && run.at() === undefined; looks++) {
    expect(run.waits()).not.toContain('--without-data');
    // The failed host is gone for good.
    const advice = run.waits().replace(/if host \w+ still exists[^;]*/g, '');
    const [, command, host] = /(tscluster [^;"]+)|to use the old copy on node (\w+)/.exec(advice) ?? [];
    if (command !== undefined) await new Shell(run.world).ok(command);
    // Deleting the mark does not swap in what has arrived beside the old files.
    for (const mark of host === undefined ? [] : [{ state: 'old', moveId: 'deleted' }, undefined])
      await run.host(host).volumes.disk.moves.mark('data', mark);
    await run.world.pass(3_000);
  }
  expect(run.at(), run.waits()).toBeDefined();
}

const moments = [
  'before',
  ...[1, 2].flatMap((move) => ['copying', 'marked', 'unmarked', 'done'].map((at) => `${at} ${move}`)),
];
const grid = moments
  .slice(0, 3)
  .flatMap((savedAt) =>
    moments
      .filter((lostAt) => /marked|done/.test(lostAt))
      .flatMap((lostAt) =>
        (lostAt.endsWith('2') ? ['a1', 'a3'] : ['a1']).flatMap((secondTarget) =>
          [...new Set(['a1', 'a2', secondTarget])].flatMap((failedHost) =>
            [false, true].map((returns) => ({ savedAt, lostAt, secondTarget, failedHost, returns })),
          ),
        ),
      ),
  );
const samples = [
  { savedAt: 'before', lostAt: 'marked 2', secondTarget: 'a3', failedHost: 'a3', returns: false },
  { savedAt: 'before', lostAt: 'marked 2', secondTarget: 'a1', failedHost: 'a1', returns: false },
  { savedAt: 'copying 1', lostAt: 'unmarked 1', secondTarget: 'a1', failedHost: 'a1', returns: false },
  { savedAt: 'copying 1', lostAt: 'marked 2', secondTarget: 'a3', failedHost: 'a1', returns: false },
  { savedAt: 'marked 1', lostAt: 'done 2', secondTarget: 'a3', failedHost: 'a3', returns: true },
];

test.each(isAll ? grid : samples)(
  'managers saved at $savedAt and lost at $lostAt of moves to a2 and $secondTarget keep the last write, if $failedHost fails (returns: $returns)',
  async ({ savedAt, lostAt, secondTarget, failedHost, returns }) => {
    const run = await withDb();
    const { world } = run;
    let restore;
    for (const moment of moments.slice(0, moments.indexOf(lostAt) + 1)) {
      const [from, to] = moment.endsWith('1') ? ['a1', 'a2'] : ['a2', secondTarget];
      if (moment.startsWith('copying')) await run.move(to);
      if (moment.startsWith('marked')) await passUntilMark(run, from, 'old');
      if (moment.startsWith('unmarked')) await passUntilMark(run, to, undefined);
      if (moment.startsWith('done')) await run.until('it runs', () => run.at() === to).then(() => world.pass(500));
      if (moment === savedAt) restore = await run.backUp();
    }
    const host = run.host(failedHost);
    const [from, to] = lostAt.endsWith('1') ? ['a1', 'a2'] : ['a2', secondTarget];
    const isOnly = lostAt.startsWith('marked') ? failedHost === from : lostAt.startsWith('done') && failedHost === to;
    host.powerOff();
    await restore();
    await world.pass(36_000);
    if (isOnly) expect(run.at()).toBeUndefined();
    else expect(run.waits()).not.toContain('--without-data');
    if (returns) {
      host.start();
      await run.until('it runs', () => run.at());
    } else if (!isOnly) await followAdvice(run);
  },
);

test('a recovery between the unmarks of two volumes leaves one current copy of each', async () => {
  const run = await withDb({ volumes: ['data', 'wal'] });
  const restore = await run.backUp();
  await run.move('a2');
  await passUntilMark(run, 'a1', 'old', 'wal');
  await passUntilMark(run, 'a2', undefined);
  await restore();
  await run.until('the rest is undone', () => run.moves[0]?.phase === 'failed');
  expect(run.moves[0].volumes).toEqual(['wal']);
  const holders = (name) =>
    listCopies(run.view, name).flatMap((copy) => (hasFiles(run.view, copy) ? copy.node.id : []));
  expect([holders('data'), holders('wal')]).toEqual([['a2'], ['a1']]);
  await run.until('it runs', () => run.at());
});

test('an old copy does not become the latest by a move back that fails', async () => {
  const run = await withDb();
  for (const host of ['a2', 'a3']) await moveTo(run, host);
  await run.move('a1');
  await run.reaches('stopping');
  run.host('a1').volumes.fault = 'corrupt';
  await passUntilMark(run, 'a1', 'old');
  run.host('a3').powerOff();
  await run.until('it waits', () => run.waits().includes('it is down'));
  expect(run.waits()).toMatch(/\(it is down\); to keep all data, start node a\d; to use the old copy on node a2[^;]*$/);
});

test('a restore of all volumes spares moved files that have no generation of their own yet', async () => {
  const run = await withBackup();
  await run.move('a2');
  await run.reaches('verifying');
  await passUntilMark(run, 'a2', undefined);
  run.world.scrap(run.host('a1'));
  await run.restoreCluster();
  expect((await run.restore('all')).Lines).toEqual([expect.stringMatching(/^skipped data: node a2 has it, but/)]);
  await run.world.pass(2_000);
  expect(run.waits()).toMatch(/: tscluster task move --node a2 db.1$/);
  await followAdvice(run);
});

test('a reader of a job that has parted from its service is told the command that unites them', async () => {
  const run = await withDb({ volumes: ['data', 'wal'] });
  const [shell, job] = [new Shell(run.world), { Mode: { ReplicatedJob: {} } }];
  const waitOf = (name) => dataNotes(run.view, run.view.serviceByName(name)).waits.join();
  const reader = (volumes, constraints = []) => {
    const spec = specOf('dump', volumes, constraints, job);
    for (const mount of spec.TaskTemplate.ContainerSpec.Mounts) mount.ReadOnly = true;
    return spec;
  };
  // The owner asks for two folders of one name, which `Files` cannot follow.
  run.world.files.started = run.world.files.step = () => {};
  run.host('a1').powerOff();
  await run.until('it waits', () => run.waits());
  await run.put(specOf('fill', ['data'], [], job), 1_000);
  expect(waitOf('fill')).toMatch(/\(it is down\); to keep all data, start node a1; it stays with the files of db.1$/);
  await shell.ok('task move --node a2 --without-data fill.0');
  await run.put(reader(['data'], ['node.hostname==a2']));
  run.host('a1').start();
  await run.put(reader(['data', 'wal']));
  await run.until('it has advice', () => waitOf('dump').includes('instead'), 30_000);
  expect(waitOf('dump').match(/tscluster \w+ move[^;]*/g)).toEqual(['tscluster task move --node a1 fill.0']);
  await shell.ok('task move --node a1 fill.0');
  await run.until('it has a node', () => waitOf('dump') === '');
});
