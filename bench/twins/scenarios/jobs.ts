import { tally } from '../journal.ts';
import { type Scenarios } from '../twin.ts';
import { stopSlowly } from './parts.ts';

export const jobs: Scenarios = {
  async 'job-max-concurrent'(twin) {
    const cli = await twin.create(
      '--detach=false --mode replicated-job --replicas 5 --max-concurrent 2',
      'nap 4; quit 0',
    );
    return {
      cli,
      most: twin.journal.countMostAlive(),
      slots: tally(twin.journal.list('start').map(({ slot }) => slot)),
      ls: await twin.readReplicas(),
    };
  },
  async 'job-retries'(twin) {
    const cli = await twin.create(
      '--detach=false --mode replicated-job --replicas 3 --max-concurrent 1',
      'nap 1; once a && quit 1; quit 0',
    );
    return {
      cli,
      most: twin.journal.countMostAlive(),
      states: await twin.tallyStates(),
      ls: await twin.readReplicas(),
    };
  },
  async 'job-gives-up'(twin) {
    const cli = await twin.create(
      '--detach=false --mode replicated-job --replicas 3 --max-concurrent 1 --restart-condition none',
      'nap 1; once a && quit 1; quit 0',
      '%',
      30,
    );
    return { cli, states: await twin.tallyStates(), ls: await twin.readReplicas() };
  },
  async 'job-update-while-running'(twin) {
    await twin.create('--mode replicated-job', `[ $V = 2 ] && nap 8 && quit 0; ${stopSlowly(5)}`);
    await twin.waitFor('start');
    return { cli: await twin.release('--env-add V=2', 40), story: twin.journal.tell() };
  },
  async 'job-again'(twin) {
    const facts: Record<string, unknown> = { cli: await twin.create('--detach=false --mode replicated-job', 'quit 0') };
    for (const change of ['--force', '--label-add a=b', '', '--replicas 2']) {
      const before = twin.journal.count('start');
      facts[change || 'no change'] =
        `cli ${await twin.release(change, 25)}, runs ${twin.journal.count('start') - before}`;
    }
    return facts;
  },
  async 'job-global'(twin) {
    const cli = await twin.create(
      '--detach=false --mode global-job --constraint node.role==worker',
      'once a && quit 1; quit 0',
    );
    return { cli, states: await twin.tallyStates(), ls: await twin.readReplicas() };
  },
};
