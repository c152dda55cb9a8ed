import { tally } from '../journal.ts';
import { pause, type Scenarios } from '../twin.ts';
import { check, playEnding } from './parts.ts';

export const restarts: Scenarios = {
  'restart-none-exit-1': playEnding('--restart-condition none', 'nap 2; quit 1', 1),
  'restart-on-failure-exit-0': playEnding('--restart-condition on-failure', 'nap 2; quit 0', 1),
  'restart-attempts-exit-0': playEnding('--restart-max-attempts 2', 'nap 2; quit 0', 3),
  'restart-attempts-exit-3': playEnding('--restart-condition on-failure --restart-max-attempts 2', 'nap 2; quit 3', 3),
  'restart-out-of-memory': playEnding(
    '--restart-max-attempts 1 --limit-memory 16m',
    'nap 2; exec dd if=/dev/zero of=/dev/null bs=100M count=1',
    2,
  ),
  'restart-child-out-of-memory': playEnding(
    '--restart-max-attempts 1 --limit-memory 16m',
    'dd if=/dev/zero of=/dev/null bs=100M count=1; idle',
    1,
  ),
  'restart-signal': playEnding(
    '--init --restart-condition on-failure --restart-max-attempts 1',
    'nap 2; kill -ABRT $$',
    2,
  ),
  'restart-no-such-program': playEnding('--restart-max-attempts 2 --entrypoint /missing', '', 0),
  'restart-no-such-bind': playEnding('--restart-max-attempts 2 --mount type=bind,src=/no-such-folder,dst=/x', '', 0),
  'restart-unhealthy-exits-0': playEnding(
    `${check} --restart-condition on-failure --restart-max-attempts 1`,
    'nap 6; touch /j/sick.$TASK; idle',
    2,
  ),
  async 'restart-window-passes'(twin) {
    await twin.create('--restart-delay 1s --restart-max-attempts 1 --restart-window 4s', 'nap 6; quit 1');
    await twin.waitFor('start', 4);
    return { goesOn: twin.journal.count('start') >= 4 };
  },
  async 'restart-window-with-back-off'(twin) {
    await twin.create('--restart-max-attempts 10 --restart-window 120s', 'quit 1');
    await pause(240);
    return {
      givenUp: (await twin.listTasks()).every(({ state }) => state === 'failed'),
      _starts: twin.journal.list('start').map(({ at }) => Math.round(at - twin.journal.findFirst('start').at)),
    };
  },
  async 'restart-window-of-a-minute'(twin) {
    await twin.create('--restart-delay 10s --restart-max-attempts 5 --restart-window 60s', 'quit 1');
    await pause(200);
    return {
      givenUp: (await twin.listTasks()).every(({ state }) => state === 'failed'),
      _starts: twin.journal.count('start'),
    };
  },
  async 'restart-delay'(twin) {
    await twin.create('--restart-delay 12s', 'once a && { nap 2; quit 1; }; idle');
    await twin.waitFor('end');
    await pause(6);
    const waiting = await twin.tallyStates();
    await twin.waitFor('start', 2);
    return { waiting, waited: twin.journal.measure('end', 'start') >= 12, _gap: twin.journal.measure('end', 'start') };
  },
  async 'restart-given-up-then-changes'(twin) {
    await twin.create('--restart-delay 1s --restart-max-attempts 1', 'nap 1; quit 1');
    await twin.waitFor('end', 2);
    await pause(4);
    const facts: Record<string, unknown> = {};
    for (const change of ['--label-add a=b', '--replicas 2', '--force']) {
      const before = twin.journal.count('start');
      await twin.update(change);
      await pause(18);
      facts[change] = tally(
        twin.journal
          .list('start')
          .slice(before)
          .map(({ slot }) => `slot${slot}`),
      );
    }
    return facts;
  },
  async 'restart-finished-then-changes'(twin) {
    // Without the delay, the speed of starts would decide how many slots begin before the first exit.
    await twin.create('--replicas 3 --restart-condition on-failure --update-delay 8s', 'nap 1; quit 0');
    await twin.waitFor('end', 3);
    await pause(3);
    await twin.update('--label-add a=b');
    await pause(8);
    const afterLabel = twin.journal.count('start');
    await twin.update('--env-add V=2');
    await pause(20);
    return { afterLabel, reruns: twin.journal.count('start2'), update: await twin.readUpdate() };
  },
  async 'restart-update-cuts-delay'(twin) {
    await twin.create('--restart-delay 1h', '[ $V = 1 ] && quit 1; idle');
    await twin.waitFor('end');
    await pause(3);
    return { cli: await twin.release('--env-add V=2', 40), story: twin.journal.tell() };
  },
};
