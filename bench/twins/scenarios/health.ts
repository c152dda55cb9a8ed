import { pause, type Scenarios, type Twin } from '../twin.ts';
import { check, playEnding } from './parts.ts';

const onNetwork = '--network % --endpoint-mode dnsrr --constraint node.hostname==n2';

/** Starts a client beside the service; gives a function that counts the addresses of the service's name. */
async function startResolver(twin: Twin): Promise<() => Promise<number>> {
  await twin.ok('network create -d overlay %');
  twin.undo.push('network rm %');
  const lookUp = `nslookup -type=a -timeout=2 ${twin.name}. | grep -c '^Name'`;
  await twin.start(
    1,
    `${onNetwork} -e V=c`,
    `while upon ask; do rm /j/ask; SLOT=$(${lookUp}); say found; done`,
    '%-client',
  );
  return async () => {
    const asked = twin.journal.count('found') + 1;
    twin.put('ask');
    await twin.waitFor('found', asked);
    return Number(twin.journal.list('found').at(-1)?.slot);
  };
}

export const health: Scenarios = {
  async 'health-unhealthy-loses-name'(twin) {
    const addresses = await startResolver(twin);
    await twin.start(2, `${onNetwork} ${check} --stop-grace-period 40s`, `trap 'say TERM' TERM; idle`);
    const before = await addresses();
    const sick = twin.journal.findFirst('start1');
    twin.put(`sick.${sick.task}`);
    await twin.waitFor('TERM');
    await pause(6);
    return {
      before,
      whileStopping: await addresses(),
      ps: await twin.readHealth(sick),
      ls: await twin.readReplicas(),
      starts: twin.journal.count('start1'),
    };
  },
  async 'health-start-period'(twin) {
    twin.put('sick');
    await twin.create(`${check} --health-start-period 90s`);
    await twin.waitFor('start');
    await pause(15);
    const early = `${await twin.tallyStates()} ${await twin.readHealth(twin.journal.findFirst('start'))}`;
    twin.take('sick');
    await twin.waitForReplicas(1);
    twin.put('sick'); // still within the period, but after a success
    await twin.waitFor('TERM', 1, 20);
    return { early, stopped: twin.journal.count('TERM') };
  },
  async 'health-flapping'(twin) {
    await twin.start(1, `--health-cmd 'mkdir /tmp/f || ! rmdir /tmp/f' --health-interval 2s --health-retries 2`);
    await pause(20);
    return { story: twin.journal.tell(), states: await twin.tallyStates() };
  },
  'health-check-hangs': playEnding(
    `--health-cmd 'sleep 99' --health-timeout 1s --health-interval 2s --health-retries 2 --restart-condition none`,
    'idle',
    1,
  ),
  async 'health-first-check'(twin) {
    await twin.create(
      `--health-cmd 'read t _ </proc/uptime; echo $t check 1 >>/j/journal; false' --health-interval 10s --health-retries 2 --restart-condition none`,
    );
    await twin.waitFor('TERM');
    return {
      livesTwoIntervals: twin.journal.measure('start', 'TERM') > 19,
      _story: twin.journal.tell(),
      _first: twin.journal.measure('start', 'check'),
      _life: twin.journal.measure('start', 'TERM'),
    };
  },
  async 'health-never-in-start-first'(twin) {
    await twin.start(2, `${check} --update-order start-first --update-failure-action rollback`);
    twin.put('sick.v2');
    return {
      cli: await twin.release('--env-add V=2'),
      ...(await twin.waitForOutcome()),
      oldStopped: twin.journal.count('TERM1'),
    };
  },
  async 'health-sick-in-monitor-slow-stop'(twin) {
    const script = `[ $V = 2 ] && { trap 'say TERM' TERM; nap 5; touch /j/sick.$TASK; }; idle`;
    await twin.start(
      1,
      `${check} --update-monitor 20s --stop-grace-period 25s --update-failure-action rollback`,
      script,
    );
    await twin.update('--env-add V=2');
    return { update: (await twin.waitForOutcome()).update, _sickAfter: twin.journal.measure('start2', 'TERM') };
  },
};
