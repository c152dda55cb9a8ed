/** Simulates a container's program. It interprets a few known scripts, and otherwise idles. */
import type { Clock } from '../lib/clock.ts';
import type { AssignedTask } from '../model/messages/assignment.ts';
import { TaskState } from '../model/task-state.ts';
import type { MemoryProcess } from '../worker/executor/memory.ts';
import { pause, play, stepsOf } from '../worker/executor/script.ts';

/**
 * How long a job with an unknown command runs. It must not idle for ever, because a job is expected
 * to end.
 */
const jobMs = 1_000;

/** Simulates the task's command. */
export async function runProgram(task: AssignedTask, process: MemoryProcess, clock: Clock): Promise<void> {
  const steps = stepsOf(commandOf(task)) ?? (task.desired === TaskState.complete ? [pause(jobMs)] : undefined);
  if (steps !== undefined) return play(steps, process, clock);
  process.write(`This is the embedded runtime: nothing of ${task.spec.ContainerSpec.Image} runs here\n`);
}

export function commandOf({ spec: { ContainerSpec: container } }: AssignedTask): readonly string[] {
  return [...(container.Command ?? []), ...(container.Args ?? [])];
}
