/** Reads one build's ending of a list as a sequence of commands and of containers' events. */
import type { Command, ContainerEvent, Ending, List } from './list.ts';

/** What a check of one build has found. */
export interface Finding {
  /** The index of the step after which it shows. */
  readonly at: number;
  readonly check: 'order' | 'agreement' | 'return' | 'advice' | 'mix' | 'failure';
  readonly text: string;
}

/** `step` is an index into the list's steps. */
export type InStep<T> = T & { readonly step: number };

export function listCommands({ outcomes }: Ending): InStep<Command>[] {
  return outcomes.flatMap(({ commands }, step) => commands.map((command) => ({ ...command, step })));
}

/** Whether the service has come after the first deploy, and none of its containers has started up to a step. */
export function hasNeverStarted(ending: Ending, at: number, key: string): boolean {
  const isNew = key in ending.outcomes[at].serving && !(key in ending.first);
  return isNew && !listEvents(ending).some((one) => one.step <= at && one.key === key);
}

export function listEvents({ outcomes }: Ending): InStep<ContainerEvent>[] {
  return outcomes.flatMap(({ events }, step) => events.map((event) => ({ ...event, step })));
}

export function readTag(image: string): number {
  return Number(image.split(':')[1]);
}

/** Says how the service depends on another, by the first file that has it. Undefined: it does not. */
export function findDependency({ services, steps }: List, key: string, other: string) {
  const added = steps.flatMap(({ actions }) => actions).map(({ changes }) => changes?.[key]);
  const dependency = [services[key], ...added].find((entry) => entry?.depends_on)?.depends_on[other];
  return dependency && (dependency.required === false ? 'optional' : 'required');
}

/** Whether the registry has lacked an image when the deploy looked it up. Such a deploy changes no image. */
export function hasFailedLookup({ looksUp }: List, { file }: Command): boolean {
  return looksUp && Object.values(file).some(({ image }) => image.startsWith('absent:'));
}

/** Lists the step's commands that were refused, and that the user has repeated in the advised form. */
export function listRefusals({ commands, rollback }: Ending['outcomes'][number]): string[] {
  const flags = commands.flatMap(({ repeatedWith }) => repeatedWith?.split(' ')[0] ?? []);
  return rollback?.wasAdvised ? [...flags, '--to'] : flags;
}
