/** What several subjects share. `../journal.ts` has the shell functions of the tasks' scripts. */
import { pause, type Scenario } from '../twin.ts';

/** It fails for all tasks, one task or one release, once that file exists. */
export const check = `--health-cmd 'test ! -e /j/sick -a ! -e /j/sick.$TASK -a ! -e /j/sick.v$V' --health-interval 3s --health-retries 2`;

export function stopSlowly(seconds: number): string {
  return `trap 'say TERM; sleep ${seconds}; quit 0' TERM; idle`;
}

/** One replica that starts `starts` times. */
export function playEnding(flags: string, script: string, starts: number): Scenario {
  return async (twin) => {
    await twin.create(`--restart-delay 1s ${flags}`, script);
    await twin.waitFor('start', starts);
    await pause(20);
    return {
      story: twin.journal.tell(),
      states: await twin.tallyStates(),
      ls: await twin.readReplicas(),
      _error: (await twin.listTasks()).at(-1)?.err.slice(0, 110),
    };
  };
}

/** A good release. */
export function playUpdate(count: number, flags: string, script: string): Scenario {
  return async (twin) => {
    await twin.start(count, flags, script);
    const cli = await twin.release('--env-add V=2');
    await twin.waitFor('end', count);
    await twin.waitForReplicas(count);
    return {
      cli,
      ...(await twin.waitForOutcome()),
      most: twin.journal.countMostAlive(),
      // By the signals, because a quick successor can start between the ends of one batch.
      fewest: Math.min(...twin.journal.traceAlive('TERM').slice(count)),
      mostInService: Math.max(...twin.journal.traceAlive('TERM')),
      _story: twin.journal.tell(),
      starts: twin.journal.count('start'),
      spread: twin.journal.describeSpread(),
    };
  };
}
