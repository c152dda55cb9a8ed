import { pause, type Scenario, type Scenarios } from '../twin.ts';
import { check, stopSlowly } from './parts.ts';

/** One replica that an update replaces. */
function playStop(flags: string, script: string): Scenario {
  return async (twin) => {
    await twin.start(1, flags, script);
    await twin.update('--env-add V=2');
    await twin.waitFor('start2', 1, 100);
    await pause(4);
    return {
      story: twin.journal.tell(),
      states: await twin.tallyStates(),
      _stop: twin.journal.measure('TERM', 'start2'),
    };
  };
}

/** Removes a slow stopper, and makes its name again at once. */
function playRecreation(flags: string): Scenario {
  return async (twin) => {
    const all = `${flags} --stop-grace-period 40s --constraint node.hostname==n1`;
    await twin.start(1, all, stopSlowly(20));
    await twin.ok('service rm %');
    await twin.waitFor('TERM');
    const cli = await twin.create(`${all} -e V=2 --detach=false`);
    await twin.waitFor('end', 1, 30);
    return { cli, story: twin.journal.tell(), states: await twin.tallyStates() };
  };
}

export const stops: Scenarios = {
  async 'stop-second-signal'(twin) {
    await twin.start(1, `${check} --stop-grace-period 25s`, `trap 'say TERM; touch /j/sick.$TASK' TERM; idle`);
    await twin.update('--env-add V=2');
    await twin.waitFor('start2');
    return {
      story: twin.journal.tell(),
      old: (await twin.listTasks()).find(({ release }) => release === '1')?.state,
      _stop: twin.journal.measure('TERM', 'start2'),
    };
  },
  'stop-own-signal': playStop('--stop-signal SIGUSR1', `trap 'say USR1; quit 0' USR1; idle`),
  'stop-grace-0': playStop('--stop-grace-period 0s', stopSlowly(4)),
  'stop-grace-passes': playStop('--stop-grace-period 4s', stopSlowly(30)),
  'stop-exit-7': playStop('', `trap 'say TERM; quit 7' TERM; idle`),
  'stop-children': playStop('--init', `(trap 'say CHILD' TERM; idle) & ${stopSlowly(2)}`),
  'stop-longer-than-a-minute': playStop('--stop-grace-period 3m', `[ $V = 2 ] && idle; ${stopSlowly(75)}`),
  'stop-rm-and-create': playRecreation(''),
  'stop-rm-and-create-host-port': playRecreation('-p mode=host,published=8412,target=80'),
  'stop-rm-and-create-volume': playRecreation('--mount src=%,dst=/data'),
  async 'stop-scale-0-and-back-volume'(twin) {
    await twin.start(
      1,
      '--stop-grace-period 40s --mount src=%,dst=/data --constraint node.hostname==n1',
      stopSlowly(15),
    );
    await twin.ok('service scale -d %=0');
    await twin.waitFor('TERM');
    await twin.ok('service scale -d %=1');
    await Promise.all([twin.waitFor('start', 2), twin.waitFor('end')]);
    return { story: twin.journal.tell() };
  },
  async 'stop-scale-0-waits'(twin) {
    await twin.start(1, '--stop-grace-period 40s', stopSlowly(20));
    return {
      cli: (await twin.run('service scale %=0')).code,
      story: twin.journal.tell(),
      ls: await twin.readReplicas(),
      states: await twin.tallyStates(),
    };
  },
};
