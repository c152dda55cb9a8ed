/**
 * Faults of the product that are not mended yet. A run that meets one notes it, and goes on. The
 * seed of an entry must fail without that entry, so whoever mends the fault has to delete it. No
 * fixed seed meets an entry without one, so nothing tells when that is outdated.
 */
import { hasEnded } from '../../src/model/move.ts';
import type { Violation } from './violations.ts';
import type { World } from './world.ts';

export interface KnownFault {
  readonly name: string;
  readonly invariant: Violation['invariant'];
  readonly seed?: number;
  /** The fact that tells this fault from any other that breaks the invariant. */
  explains(violation: Violation, world: World): boolean;
}

export const knownFaults: readonly KnownFault[] = [
  {
    name: 'a restore during a failed release starts that release',
    invariant: 'respecs',
    seed: 195,
    explains: (violation, world) =>
      violation.service?.before.updateStatus?.state.endsWith('paused') === true && isStoppedByRestore(violation, world),
  },
  {
    name: 'the restore of one member stops all',
    invariant: 'stops',
    seed: 90,
    explains: isStoppedByRestore,
  },
  {
    name: 'a restore or an import is refused for a move after it has replaced the files',
    invariant: 'hides',
    seed: 20,
    explains: ({ said = '' }) => /the cluster is moving volume/i.test(said),
  },
  {
    name: 'a move whose host has died blocks its service, and nothing says to remove the node',
    invariant: 'strands',
    seed: 46,
    explains: ({ said = '' }, world) =>
      [...(world.leader()?.process?.store.view.list('move') ?? [])].some(
        ({ phase, from, to, volumes }) =>
          !hasEnded(phase) &&
          [from, to].some((id) => !world.agents.some(({ name }) => name === id)) &&
          volumes.some((volume) => said.includes(`"${volume}"`)),
      ),
  },
  {
    name: 'a restore that loses its node does not say that the files may be replaced',
    invariant: 'hides',
    explains: ({ said = '' }) =>
      /^cannot restore \S+: the (node has gone down|connection to the node broke)$/i.test(said),
  },
  {
    name: 'a restore replaces a folder that has returned, but is not reported yet',
    invariant: 'overwrites',
    explains: ({ wasReported }) => wasReported === false,
  },
  {
    name: 'a restored cluster takes the data path back to that of its backup in one step',
    invariant: 'drops',
    seed: 25,
    explains: ({ hosts = [] }, { agents, dataPaths }) =>
      agents.some((agent) => hosts.includes(agent.name) && dataPaths.followsLostOrder(agent)),
  },
];

/** A restore uses `service stop` and `service start`. No user has: that ends the watch. */
function isStoppedByRestore({ service }: Violation, { restores }: World): boolean {
  if (service === undefined || restores.volumes.length === 0) return false;
  return service.after.stopped === true || service.after.startVersion !== service.before.startVersion;
}
