/**
 * Hides the values of environment variables from read-only access, which gets only their names. A
 * new answer with a spec needs this too: `access.test.ts` looks for a marked value on every route.
 * Pure.
 */
import type { Task } from '../model/objects.ts';
import type { ServiceSpec, TaskSpec } from '../model/spec.ts';
import { hiddenValue } from '../model/values/hidden.ts';

/** Returns what stands for the value of this `NAME=VALUE`. */
type Mask = (name: string, entry: string) => string;

/** Replaces the value of each `NAME=VALUE`. An entry without a value stays. */
export function hideVariables(entries: readonly string[], mask: Mask = () => hiddenValue): readonly string[] {
  return entries.map((entry) => {
    const at = entry.indexOf('=');
    return at < 0 ? entry : `${entry.slice(0, at)}=${mask(entry.slice(0, at), entry)}`;
  });
}

export function hideServiceVariables(spec: ServiceSpec, mask?: Mask): ServiceSpec {
  return { ...spec, TaskTemplate: hideInTemplate(spec.TaskTemplate, mask) };
}

/** Each task is copied once, so that the cache of its JSON finds the copy again. */
const hiddenTasks = new WeakMap<Task, Task>();

export function hideTaskVariables(task: Task): Task {
  const hidden = hiddenTasks.get(task) ?? { ...task, spec: hideInTemplate(task.spec) };
  hiddenTasks.set(task, hidden);
  return hidden;
}

/**
 * Returns a mask for the revisions of one service. It numbers the different values of a variable,
 * so that a history still shows which variable has changed.
 */
export function createNumberingMask(): Mask {
  const seen = new Map<string, string[]>();
  return (name, entry) => {
    const entries = seen.get(name) ?? [];
    seen.set(name, entries);
    const number = entries.indexOf(entry) + 1 || entries.push(entry);
    return number === 1 ? hiddenValue : `${hiddenValue} ${number}`;
  };
}

function hideInTemplate(spec: TaskSpec, mask?: Mask): TaskSpec {
  const { Env } = spec.ContainerSpec;
  return Env === undefined
    ? spec
    : { ...spec, ContainerSpec: { ...spec.ContainerSpec, Env: hideVariables(Env, mask) } };
}
