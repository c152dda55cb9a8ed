/** Invariants by name, so that the test of a mutant can say which one must fail. */
import type { World } from './world.ts';

export const invariants = {
  stops: 'a command on a volume stops a task that does not mount it',
  respecs: 'a command on a volume changes the spec that runs',
  hides: 'a command that fails has changed files, and does not say so',
  overwrites: 'a restore without --force replaces files that are in reach',
  drops: 'a node drops the packets of another',
  strands: 'the printed remedies do not get a service running',
  loses: 'the printed remedies do not lead to the newest data',
  silences: 'what has been down for five minutes is not told',
  floods: 'one fault gives too many messages',
} as const;

export interface Violation {
  readonly invariant: keyof typeof invariants;
  readonly text: string;
}

/** A command has failed with `said`, after it changed the files of `volume` on `host`. */
export function checkFailure(world: World, change: { volume: string; host: string; said: string }): void {
  const { volume, host, said } = change;
  if (said.includes(host) && /\b(restored|imported|replaced|removed|deleted)\b/i.test(said)) return;
  world.violate({ invariant: 'hides', text: `"${volume}" on ${host}: ${said}` });
}
