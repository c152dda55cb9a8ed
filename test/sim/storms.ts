/** Faults that silence many nodes at once, or the nodes that take over from a lost one. */
import { between, type Random } from '../../src/lib/random.ts';
import type { AgentHost } from './agent-host.ts';
import type { World } from './world.ts';

/** Long enough for the brake to end, now and then. */
const stormMs = [2_000, 55_000] as const;

/** The agents lose all managers, but not each other. Returns the function that heals it. */
export function cutOff({ managers, network }: World, agents: readonly AgentHost[]): () => void {
  const pairs = agents.flatMap((agent) => managers.map((manager) => [agent.name, manager.name] as const));
  for (const pair of pairs) network.split(...pair);
  return () => pairs.forEach((pair) => network.join(...pair));
}

/** The daemons stand still, and their containers run. Returns the function that heals it. */
export function stall(agents: readonly AgentHost[]): () => void {
  const clocks = agents.map(({ clock }) => clock);
  for (const clock of clocks) clock?.freeze();
  return () => clocks.forEach((clock) => clock?.thaw());
}

/** One host dies, and each node that gets one of its tasks stalls under the work. */
export function overload(world: World, victim: AgentHost): () => void {
  const thaws = new Map<AgentHost, () => void>();
  let cancel = () => {};
  const watch = () => {
    for (const agent of world.agents)
      if (!thaws.has(agent) && world.checkers.failovers.isBusy(agent.name)) thaws.set(agent, stall([agent]));
    cancel = world.clock.timer(20, watch);
  };
  victim.powerOff();
  watch();
  return () => {
    cancel();
    for (const thaw of thaws.values()) thaw();
    victim.start();
  };
}

/** A fault's name, its start, and how long it lasts if that is unusual. */
export function drawStorm(world: World, random: Random): readonly [string, () => () => void, number?] {
  const first = between(random, 0, world.agents.length - 2);
  const agents = world.agents.slice(first, between(random, first + 2, world.agents.length));
  const names = agents.map(({ name }) => name).join(' ');
  const [victim] = agents;
  const kind = between(random, 0, 2);
  if (kind === 0 && victim !== undefined) return [`overload after ${victim.name}`, () => overload(world, victim)];
  const lengthMs = between(random, ...stormMs);
  return kind === 1
    ? [`stall of ${names}`, () => stall(agents), lengthMs]
    : [`cut of ${names}`, () => cutOff(world, agents), lengthMs];
}
