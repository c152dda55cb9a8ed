/** Every everyday command on every usual shape of service, with no fault and no room to spare. */
import { describe, expect, test } from 'vitest';
import { replicasOf } from '../../src/model/defaults.ts';
import type { ServiceSpec } from '../../src/model/spec.ts';
import { listApplications } from './everyday/applications.ts';
import { Refusal, SmallCluster } from './everyday/cluster.ts';
import { commands } from './everyday/commands.ts';
import { needsOwnNode } from './shapes.ts';

interface RightRefusal {
  readonly commands: readonly string[];
  /** It holds for an application with such a service. */
  readonly isOf: (spec: ServiceSpec, nodes: number) => boolean;
  readonly says: RegExp;
}

/** Only these cells may fail, or leave a task waiting until the command is taken back. */
const refusals: readonly RightRefusal[] = [
  // Each node has a replica already, and can hold no second one.
  {
    commands: ['scale up', 'move', 'drain'],
    isOf: (spec, nodes) => needsOwnNode(spec) && replicasOf(spec) === nodes,
    says: /max replicas per node|host-mode port already in use|insufficient resources/,
  },
  // The only other node runs the service that it avoids.
  {
    commands: ['drain'],
    isOf: (spec) => hasConstraint(spec, 'node.services!=db'),
    says: /constraints on node.services not satisfied/,
  },
  // The cluster has one manager.
  {
    commands: ['drain', 'drain with a new node'],
    isOf: (spec) => hasConstraint(spec, 'node.role == manager'),
    says: /scheduling constraints not satisfied/,
  },
];

function hasConstraint({ TaskTemplate }: ServiceSpec, constraint: string): boolean {
  return TaskTemplate.Placement?.Constraints?.includes(constraint) === true;
}

describe('each command succeeds, or is refused for a listed reason', () => {
  test.each(listApplications().map((one) => [one.name, one] as const))('%s', async (_, application) => {
    const cluster = await SmallCluster.make(application.nodes);
    await application.create(cluster);
    await cluster.settle();
    const own = refusals.filter(({ isOf }) => cluster.services.some(({ spec }) => isOf(spec, application.nodes)));
    for (const [name, command] of Object.entries(commands)) {
      const judge = (error: unknown) => {
        if (!(error instanceof Refusal)) throw error;
        const isListed = own.some((one) => one.commands.includes(name) && one.says.test(error.message));
        expect.soft(isListed, `${name}: ${error.message}`).toBe(true);
      };
      // A refusal, too, leaves the application running on its data.
      await command(cluster, application)
        .catch(judge)
        .then(() => cluster.settle())
        .catch((cause: unknown) => Promise.reject(new Error(`"${name}" has gone wrong`, { cause })));
    }
    cluster.world.judge();
  });
});
