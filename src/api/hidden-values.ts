/**
 * Hides the values of environment variables, and the arguments of commands and health checks, from
 * read-only access. It gets only the names of variables and programs. A new answer with a spec
 * needs this too: `access.test.ts` looks for a marked value on every route. Pure.
 */
import { defined } from '../lib/defined.ts';
import type { Task } from '../model/objects.ts';
import type { ContainerSpec, ServiceSpec, TaskSpec } from '../model/spec.ts';
import { hideArguments, hideArgumentsInLine } from '../model/values/arguments.ts';
import { hiddenValue } from '../model/values/hidden.ts';

/** Returns what stands for the hidden part of `entry`, which is the text of `name`. */
type Mask = (name: string, entry: string) => string;

/** Replaces the value of each `NAME=VALUE`. An entry without a value stays. */
function hideVariables(entries: readonly string[], mask: Mask): readonly string[] {
  return entries.map((entry) => {
    const at = entry.indexOf('=');
    return at < 0 ? entry : `${entry.slice(0, at)}=${mask(entry.slice(0, at), entry)}`;
  });
}

export function hideServiceValues(spec: ServiceSpec, mask?: Mask): ServiceSpec {
  return { ...spec, TaskTemplate: hideInTemplate(spec.TaskTemplate, mask) };
}

/** Each task is copied once, so that the cache of its JSON finds the copy again. */
const hiddenTasks = new WeakMap<Task, Task>();

export function hideTaskValues(task: Task): Task {
  return hiddenTasks.getOrInsertComputed(task, () => ({ ...task, spec: hideInTemplate(task.spec) }));
}

/**
 * Returns a mask for the revisions of one service. It numbers the different values of a variable
 * or a command, so that a history still shows which one has changed.
 */
export function createNumberingMask(): Mask {
  const seen = new Map<string, string[]>();
  return (name, entry) => {
    const entries = seen.getOrInsert(name, []);
    const number = entries.indexOf(entry) + 1 || entries.push(entry);
    return number === 1 ? hiddenValue : `${hiddenValue} ${number}`;
  };
}

function hideInTemplate(spec: TaskSpec, mask: Mask = () => hiddenValue): TaskSpec {
  const container = spec.ContainerSpec;
  const { Env, Healthcheck: check } = container;
  const hidden = defined({
    Env: Env && hideVariables(Env, mask),
    Healthcheck: check?.Test && { ...check, Test: hideInCheck(check.Test, mask) },
  });
  return { ...spec, ContainerSpec: { ...container, ...hidden, ...hideInCommand(container, mask) } };
}

/** Keeps the program, which is the first word of the entrypoint, or else of the command. */
function hideInCommand({ Command, Args }: ContainerSpec, mask: Mask): Pick<ContainerSpec, 'Command' | 'Args'> {
  const hasEntrypoint = Command?.some((word) => word !== '') === true;
  const argsMask = maskWords(mask, 'Args', Args);
  return defined({
    Command: Command && hideArguments(Command, maskWords(mask, 'Command', Command)),
    Args: Args && (hasEntrypoint && Args.length > 0 ? [argsMask] : hideArguments(Args, argsMask)),
  });
}

function hideInCheck(test: readonly string[], mask: Mask): readonly string[] {
  const [kind, ...words] = test;
  const hidden = maskWords(mask, 'Test', test);
  if (kind === 'CMD-SHELL' && words.length > 0) return [kind, hideArgumentsInLine(words.join(' '), hidden)];
  return kind === 'CMD' ? [kind, ...hideArguments(words, hidden)] : hideArguments(test, hidden);
}

function maskWords(mask: Mask, field: string, words: readonly string[] = []): string {
  // No variable has `=` in its name.
  return words.length === 0 ? hiddenValue : mask(`=${field}`, JSON.stringify(words));
}
