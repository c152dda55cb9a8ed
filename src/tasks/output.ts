/** How much of a failed task's output is kept. Pure. */
import { defined } from '../lib/defined.ts';
import type { ApiTaskOutput } from '../model/messages/explain.ts';
import type { TaskOutput } from '../model/task.ts';

export const outputLinesMax = 50;
/** The limits of the log and of the health check's output add up to 16 KiB. */
export const logBytesMax = 12 * 1024;
export const healthCheckBytesMax = 4 * 1024;

export function boundedOutput({ log, healthCheck }: TaskOutput): TaskOutput {
  const own = { log: endOf(log, logBytesMax) };
  return healthCheck === undefined ? own : { ...own, healthCheck: endOf(healthCheck, healthCheckBytesMax) };
}

/**
 * Cuts a probe's output short enough for a problem's line, and for a status that assignments carry.
 */
export function boundCheckOutput(output: string): string {
  return endOf(output, 500);
}

function endOf(text: string, bytesMax: number): string {
  // The cut may split a character.
  return Buffer.from(text.trimEnd())
    .subarray(-bytesMax)
    .toString()
    .replace(/^\ufffd+/, '');
}

/** The field `Output` of the API's documents. */
export function outputField(output: TaskOutput | undefined): { readonly Output?: ApiTaskOutput } {
  return output === undefined ? {} : { Output: { Log: output.log, ...defined({ HealthCheck: output.healthCheck }) } };
}

/** If a task takes longer than this to start, users are shown what its health check says. */
export const slowStartMs = 10_000;
