import { tally } from '../journal.ts';
import { pause, type Scenarios } from '../twin.ts';
import { playUpdate, stopSlowly } from './parts.ts';

export const placement: Scenarios = {
  async 'place-spread-of-small-services'(twin) {
    for (let i = 0; i < 9; i++) await twin.create('--placement-pref spread=node.labels.zone', 'idle', `%-${i}`);
    await twin.waitFor('start', 9);
    return { allOnOne: twin.journal.describeSpread() === '9', _nodes: tally(twin.journal.listNodes()) };
  },
  async 'place-room-after-crash'(twin) {
    // No other scenario may reserve anything, since they run beside this one.
    const cpus = Number(await twin.ok('node inspect -f {{.Description.Resources.NanoCPUs}} n3')) / 1e9;
    const half = `--reserve-cpu ${cpus / 2} --constraint node.hostname==n3`;
    const facts: Record<string, unknown> = {};
    for (const mode of ['global', 'replicated']) {
      await twin.start(
        1,
        `--mode ${mode} ${half} --restart-delay 1s -e V=${mode}`,
        'upon crash; rm /j/crash; quit 1',
        `%-${mode}`,
      );
      await twin.create(`--replicas 2 ${half} -e V=filler`, 'idle', '%-filler');
      await twin.waitForReplicas(1, '%-filler');
      for (let crashes = 1; crashes <= 4 && twin.journal.count(`start${mode}`) === crashes; crashes++) {
        twin.put('crash');
        await twin.waitFor(`start${mode}`, crashes + 1, 20);
      }
      facts[`${mode}Returns`] = twin.journal.count(`start${mode}`) - 1;
      facts[`_${mode}`] = await twin.tallyStates(`%-${mode}`);
      await twin.ok(`service rm %-${mode} %-filler`);
    }
    return facts;
  },
  async 'place-max-per-node'(twin) {
    await twin.create('--replicas 4 --replicas-max-per-node 1');
    await twin.waitForReplicas(3);
    const full = `${twin.journal.describeSpread()} ${await twin.tallyStates()}`;
    return { full, cli: (await twin.run('service scale %=3', 40)).code, stopped: twin.journal.count('TERM') };
  },
  async 'place-max-per-node-lowered'(twin) {
    await twin.start(3, '--constraint node.hostname==n3');
    await twin.update('--replicas-max-per-node 1');
    await pause(20);
    return { alive: twin.journal.listNodes().length };
  },
  'place-max-per-node-update': playUpdate(3, '--replicas-max-per-node 1', stopSlowly(3)),
  async 'place-max-per-node-start-first'(twin) {
    await twin.start(3, '--replicas-max-per-node 1 --update-order start-first');
    const cli = await twin.release('--env-add V=2', 50);
    await twin.waitForReplicas(3);
    return { cli, running: await twin.tallyRunning() };
  },
  async 'place-scale-and-update'(twin) {
    await twin.start(6, '--update-order start-first');
    const six = twin.journal.describeSpread();
    await twin.ok('service scale %=3');
    await twin.waitFor('end', 3);
    const three = twin.journal.describeSpread();
    await twin.release('--force');
    await twin.waitFor('end', 6);
    return { six, three, updated: twin.journal.describeSpread() };
  },
  async 'place-faulty-node'(twin) {
    await twin.create('--replicas 3 --restart-delay 1s', '[ $NODE = n3 ] && quit 1; idle');
    await twin.waitUntil('escape', () => twin.journal.listNodes().filter((node) => node !== 'n3').length === 3, 90, 1);
    return { spread: twin.journal.describeSpread(), _failures: twin.journal.count('end') };
  },
};
