import { pause, type Scenario, type Scenarios } from '../twin.ts';
import { playUpdate, stopSlowly } from './parts.ts';

/** A release that does `fault` first. */
function playFailure(count: number, flags: string, fault: string): Scenario {
  return async (twin) => {
    await twin.start(count, `--update-delay 4s ${flags}`, `[ $V = 2 ] && { ${fault}; }; idle`);
    const cli = await twin.release('--env-add V=2', 120);
    const { update } = await twin.waitForOutcome(60);
    return {
      cli,
      update,
      oldStopped: twin.journal.count('TERM1'),
      oldAlive: twin.journal.count('start1') - twin.journal.count('end1'),
    };
  };
}

/**
 * A good start-first release of three tasks. The old ones end only when all new ones have started, so
 * the number of living tasks does not depend on speed: it is six, unless a batch waits for an old task's end.
 */
function playStartFirst(flags: string): Scenario {
  const script = `trap 'say TERM; until [ $(grep -c " start 2 " /j/journal) -ge 3 ]; do sleep 1; done; quit 0' TERM; idle`;
  return playUpdate(3, `${flags} --update-order start-first --stop-grace-period 1m`, script);
}

export const updates: Scenarios = {
  async 'update-renewing-workers'(twin) {
    await twin.create(
      '--replicas 3 --restart-delay 1s --update-delay 30s --update-failure-action rollback',
      'nap 12; quit 0',
    );
    await twin.waitFor('start', 3);
    await twin.update('--env-add V=2');
    return {
      update: (await twin.waitForOutcome(150)).update,
      _why: await twin.ok('service inspect -f {{.UpdateStatus.Message}} %'),
    };
  },
  async 'update-renewing-workers-no-delay'(twin) {
    await twin.create(
      '--replicas 4 --restart-delay 1s --stop-grace-period 30s --update-failure-action rollback',
      `trap 'sleep 15; quit 0' TERM; nap 10; quit 0`,
    );
    await twin.waitFor('start', 4);
    await twin.update('--env-add V=2');
    return {
      update: (await twin.waitForOutcome(150)).update,
      _why: await twin.ok('service inspect -f {{.UpdateStatus.Message}} %'),
    };
  },
  async 'update-renewing-workers-continue'(twin) {
    await twin.create(
      '--replicas 2 --restart-delay 1s --update-delay 25s --update-failure-action continue',
      'nap 12; quit 0',
    );
    await twin.waitFor('start', 2);
    await twin.update('--env-add V=2');
    return {
      update: (await twin.waitForOutcome(120)).update,
      _slots: twin.journal.list('start2').map(({ slot }) => slot),
    };
  },
  async 'update-daily-restart'(twin) {
    await twin.create('--replicas 2 --restart-delay 24h --update-delay 15s', 'nap 9; quit 0');
    await twin.waitFor('end', 2);
    await pause(4);
    await twin.update('--env-add V=2');
    return { update: (await twin.waitForOutcome(70)).update, newStarts: twin.journal.count('start2') };
  },
  'update-stop-first': playUpdate(3, '', stopSlowly(2)),
  'update-start-first': playStartFirst(''),
  'update-parallelism-0': playUpdate(3, '--update-parallelism 0 --stop-grace-period 30s', stopSlowly(15)),
  'update-parallelism-2': playUpdate(4, '--update-parallelism 2 --stop-grace-period 30s', stopSlowly(15)),
  'update-global-start-first': playStartFirst('--mode global'),
  'update-global-max-one-port': playUpdate(3, '--mode global -p mode=host,published=8411,target=80', stopSlowly(3)),
  'update-fails-pause': playFailure(3, '', 'quit 1'),
  'update-fails-continue': playFailure(3, '--update-failure-action continue', 'quit 1'),
  'update-fails-continue-start-first': playFailure(
    3,
    '--update-failure-action continue --update-order start-first --health-cmd true --health-interval 4s',
    'quit 1',
  ),
  'update-fails-rollback': playFailure(3, '--update-failure-action rollback', 'quit 1'),
  'update-fails-rollback-no-restart': playFailure(
    3,
    '--update-failure-action rollback --restart-condition none',
    'quit 1',
  ),
  'update-ratio-met': playFailure(4, '--update-max-failure-ratio 0.25', 'once a && quit 1'),
  'update-ratio-passed': playFailure(4, '--update-max-failure-ratio 0.25', 'quit 1'),
  'update-ratio-one-bad-slot': playFailure(
    4,
    '--update-max-failure-ratio 0.25 --restart-delay 1s',
    'once a && touch /j/bad$SLOT; [ -e /j/bad$SLOT ] && quit 1',
  ),
  'update-crash-in-monitor': playFailure(1, '--update-monitor 25s --update-failure-action rollback', 'nap 12; quit 1'),
  'update-crash-after-monitor': playFailure(
    1,
    '--update-monitor 3s --update-failure-action rollback',
    'once a && nap 14 && quit 1',
  ),
  'update-crash-in-delay': playFailure(2, '--update-delay 25s --update-failure-action rollback', 'nap 14; quit 1'),
  async 'update-during-update'(twin) {
    await twin.start(3, '--update-delay 10s');
    await twin.update('--env-add V=2');
    await twin.waitFor('start2');
    await pause(2);
    await twin.update('--env-add V=3');
    return {
      ...(await twin.waitForOutcome()),
      second: twin.journal.count('start2'),
      third: twin.journal.count('start3'),
      most: twin.journal.countMostAlive(),
    };
  },
  async 'update-during-slow-stop'(twin) {
    await twin.start(1, '--stop-grace-period 40s', stopSlowly(15));
    await twin.update('--env-add V=2');
    await twin.waitFor('TERM');
    await twin.update('--env-add V=3');
    await twin.waitFor('end');
    return { ...(await twin.waitForOutcome()), story: twin.journal.tell() };
  },
  async 'update-scale-up-meanwhile'(twin) {
    await twin.start(3, '--update-delay 12s');
    await twin.update('--env-add V=2');
    await twin.waitFor('start2');
    await twin.ok('service scale -d %=5');
    return { ...(await twin.waitForOutcome()), starts: twin.journal.count('start') };
  },
  async 'update-scale-down-meanwhile'(twin) {
    await twin.start(4, '--update-delay 12s');
    await twin.update('--env-add V=2');
    await twin.waitFor('start2');
    await twin.ok('service scale -d %=2');
    return { ...(await twin.waitForOutcome()), _story: twin.journal.tell() };
  },
  async 'update-scale-then-fails'(twin) {
    await twin.start(
      2,
      '--update-delay 20s --update-monitor 25s --update-failure-action rollback',
      '[ $V = 2 ] && nap 8 && quit 1; idle',
    );
    await twin.update('--env-add V=2');
    await twin.waitFor('start2');
    await twin.ok('service scale -d %=3');
    await pause(45);
    return {
      ...(await twin.waitForOutcome(15)),
      spec: /V=\d/.exec(await twin.ok('service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Env}} %')),
      ls: await twin.readReplicas(),
    };
  },
  async 'update-rollback-meanwhile'(twin) {
    await twin.start(3, '--update-delay 20s');
    await twin.update('--env-add V=2');
    await twin.waitFor('start2');
    await pause(2);
    return {
      cli: (await twin.run('service rollback -q %')).code,
      ...(await twin.waitForOutcome()),
      story: twin.journal.tell(),
    };
  },
  async 'update-old-task-crashes-while-paused'(twin) {
    await twin.start(3, '--update-delay 8s', '[ $V = 2 ] && quit 1; upon crash; once a && quit 1; idle');
    await twin.update('--env-add V=2');
    await twin.waitForOutcome();
    twin.put('crash');
    await pause(15);
    const afterCrash = twin.journal.count('start1') - twin.journal.count('end1');
    await twin.ok('service scale -d %=4');
    await pause(15);
    return { afterCrash, afterScale: twin.journal.count('start1') - twin.journal.count('end1') };
  },
  async 'update-what-restarts'(twin) {
    await twin.start(1);
    const facts: Record<string, unknown> = {};
    const changes = [
      '--label-add a=b',
      '--update-delay 1s',
      '--constraint-add node.labels.zone!=x',
      '--placement-pref-add spread=node.labels.zone',
      '--replicas-max-per-node 2',
      '--restart-delay 2s',
      '--stop-grace-period 9s',
      '--limit-memory 99m',
      '--container-label-add a=b',
      // Docker's client shuffles the variables, so an unchanged value would restart by chance.
      '--env-add V=2',
    ];
    for (const change of changes) {
      const before = twin.journal.count('start');
      await twin.update(change);
      await pause(8);
      facts[change] = twin.journal.count('start') - before;
    }
    return facts;
  },
  async 'update-fits-nowhere'(twin) {
    await twin.start(2);
    await twin.update('--constraint-add node.labels.zone==x');
    await pause(12);
    const left = twin.journal.listNodes().length;
    return {
      left,
      cli: await twin.release('--constraint-rm node.labels.zone==x', 40),
      running: await twin.tallyRunning(),
    };
  },
};
