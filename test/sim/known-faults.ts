/**
 * Faults of the product that are not mended yet. A run that meets one notes it, and goes on. Each
 * has a test that provokes it without its entry, so whoever mends the fault has to delete both.
 */
import type { Violation } from './violations.ts';
import type { World } from './world.ts';

export interface KnownFault {
  readonly name: string;
  readonly invariant: Violation['invariant'];
  /** The fact that tells this fault from any other that breaks the invariant. */
  explains(violation: Violation, world: World): boolean;
}

export const knownFaults: readonly KnownFault[] = [
  {
    name: 'a restored cluster takes the data path back to that of its backup in one step',
    invariant: 'drops',
    explains: ({ hosts = [] }, { agents, dataPaths }) =>
      agents.some((agent) => hosts.includes(agent.name) && dataPaths.followsLostOrder(agent)),
  },
];
