import { expect, test } from 'vitest';
import { ClusterError } from '../../lib/errors.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { PhaseRunner } from './phase-runner.ts';

// Its store still has the phase, while its successor may have gone the other way.
test.each(['switched', 'undoing'] as const)(
  'a leader that a majority does not confirm makes no copy the real one in the phase %s',
  async (phase) => {
    const clock = new VirtualClock();
    const move = { id: 'move', volumes: ['data'], from: 'n1', to: 'n2', slots: [], phase };
    const sent: string[] = [];
    const stream = {
      send: ({ kind }: { kind: string }) => sent.push(kind),
      async *messages() {
        yield { kind: sent.at(-1) === 'proceed' ? 'moved' : 'claimed' };
      },
      close: () => {},
    };
    let isConfirmed = false;
    const confirmLead = async () => {
      if (!isConfirmed) throw new ClusterError('unavailable', 'no quorum');
    };
    const view = { get: (table: string) => (table === 'move' ? move : undefined) };
    const work = new PhaseRunner({ view, clock, open: async () => stream, confirmLead }, move);
    const ended = work.run();
    await clock.advance(5_000);
    expect(sent).not.toContain('proceed');
    isConfirmed = true;
    await clock.settle(ended);
    expect([sent.at(-1), work.outcome]).toEqual(['proceed', {}]);
  },
);
