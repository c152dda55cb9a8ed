/** Invariants by name, so that the test of a mutant can say which one must fail. */
import type { World } from './world.ts';

export const invariants = {
  stops: 'a command on a volume stops a task that does not mount it',
  respecs: 'a fault or a command on a volume changes the spec that runs',
  breaks: 'a release that cannot be pulled stops the task before it',
  ships: 'code goes out before its turn',
  revives: 'a container starts on files that were given up',
  lingers: 'a container stays on files that were given up',
  empties: 'a container starts on an empty folder, although its service has written files',
  forgets: "a task does not find its service's last write, or finds another stack's",
  covers: "an image's new VOLUME hides its service's last write",
  freezes: "a task runs on another image's files in an anonymous volume",
  blocks: 'a command is refused that has to pass',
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

/** Advice that has not got its service running, and has done no other harm. */
export interface PoorAdvice {
  readonly family: string;
  readonly text: string;
}

export class SimulationFailure extends Error {
  override readonly name = 'SimulationFailure';
  /** The name of the invariant or, if it has none, of the file that checks it. */
  readonly kind: string;

  constructor(message: string, kind?: string) {
    super(message);
    // The first frame is that of `World.fail`.
    const [, caller] = (this.stack ?? '').replace(message, '').matchAll(/([\w-]+)(?:\/index)?\.ts:\d+/g);
    this.kind = kind ?? caller?.[1] ?? 'other';
  }
}

/** A command has failed with `said`, after it changed the files of `volume` on `host`. */
export function checkFailure(world: World, change: { volume: string; host: string; said: string }): void {
  const { volume, host, said } = change;
  if (said.includes(host) && /\b(restored|imported|replaced|removed|deleted)\b/i.test(said)) return;
  world.violate({ invariant: 'hides', text: `"${volume}" on ${host}: ${said}` });
}
