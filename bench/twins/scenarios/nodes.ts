import { pause, type Scenarios } from '../twin.ts';

/** These change nodes, so they run one after the other. */
export const nodes: Scenarios = {
  async 'node-busy-bad-release'(twin) {
    const here = '--constraint node.hostname==n2';
    await twin.start(40, `${here} -e V=other`, 'idle', '%-other');
    await twin.start(1, `${here} --update-failure-action rollback`, '[ $V = 2 ] && nap 3 && quit 1; idle');
    const cli = twin.release('--env-add V=2', 40);
    await twin.waitFor('start2');
    await twin.ok('service rm %-other');
    return {
      cli: await cli,
      update: (await twin.waitForOutcome()).update,
      _lived: twin.journal.measure('start2', 'end2'),
      _story: twin.journal
        .list()
        .filter(({ release }) => release !== 'other')
        .map(({ what, release }) => what + release),
    };
  },
  async 'node-paused'(twin) {
    await twin.start(3, '--restart-delay 1s -e V=r', '[ $NODE = n3 ] && upon crash && quit 1; idle', '%-r');
    await twin.start(
      3,
      '--mode global --restart-delay 1s -e V=g',
      '[ $NODE = n3 ] && upon crash && once g && quit 1; idle',
      '%-g',
    );
    await twin.start(3, '--mode global');
    twin.undo.push('node update --availability active n3');
    await twin.ok('node update --availability pause n3');
    twin.put('crash');
    const cli = await twin.release('--env-add V=2', 30);
    const look = async () =>
      `replicated ${await twin.readReplicas('%-r')}, crashed global ${await twin.readReplicas('%-g')}, updated global ${await twin.tallyRunning()}`;
    const paused = await look();
    await twin.ok('node update --availability active n3');
    await pause(12);
    return { cli, paused, active: await look() };
  },
  async 'node-drained'(twin) {
    const kinds = {
      plain: '--replicas 3',
      never: '--replicas 3 --restart-condition none',
      late: '--replicas 3 --restart-delay 1h',
      one: '--replicas 3 --replicas-max-per-node 1',
      pinned: '--constraint node.hostname==n3',
      global: '--mode global',
      globalNever: '--mode global --restart-condition none',
      job: '--mode replicated-job --replicas 3',
    };
    for (const [kind, flags] of Object.entries(kinds)) await twin.create(`${flags} -e V=${kind}`, 'idle', `%-${kind}`);
    await twin.waitFor('start', 22);
    twin.undo.push('node update --availability active n3');
    const facts: Record<string, string> = {};
    for (const availability of ['drain', 'active']) {
      await twin.ok(`node update --availability ${availability} n3`);
      await pause(18);
      for (const kind in kinds)
        facts[`${availability} ${kind}`] =
          `+${twin.journal.count(`start${kind}`)} -${twin.journal.count(`end${kind}`)}`;
    }
    return facts;
  },
};
