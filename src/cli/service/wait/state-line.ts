/** The one line that shows the present state of a service while a command waits for it. Pure. */

import type { StateLine } from '../../output/display.ts';
import { isUpdating, type Outcome } from './outcome.ts';

export interface LineStyle {
  /** The line begins with the name of its service. */
  readonly named: boolean;
  /** The line replaces the one before, so it may repeat what a log has already been told. */
  readonly isLive: boolean;
  /** Some service is still awaited, so the failures are not printed yet. */
  readonly goesOn: boolean;
}

/**
 * Returns the service's line. A log gets the notice of a rollback before it, as a line that never
 * changes.
 */
export function renderStateLines(outcome: Outcome, style: LineStyle): StateLine[] {
  const { name, rollbackNotice } = outcome;
  const render = (key: string, text: string | undefined): StateLine[] =>
    text === undefined ? [] : [[key, style.named ? `${name}: ${text}` : text, classifyState(outcome)]];
  const notice = style.isLive ? [] : render(`${name} rollback`, rollbackNotice);
  return [...notice, ...render(name, describeState(outcome, style))];
}

function classifyState({ verdict, progress, service }: Outcome): StateLine[2] {
  if (verdict === 'done') return 'done';
  const hasCause = service?.ServiceStatus?.Held !== undefined || progress?.slowest?.isError === true;
  return verdict === undefined && hasCause ? 'cause' : undefined;
}

/**
 * Describes the service's state. Returns undefined if the service has not been polled yet, or if
 * the report of its failure follows now.
 */
function describeState({ verdict, stage, progress, service }: Outcome, style: LineStyle): string | undefined {
  if (typeof verdict === 'object') return style.goesOn ? 'failed (the cause follows at the end)' : undefined;
  if (stage !== undefined || progress === undefined || service === undefined) return stage;
  const { header, slowest } = progress;
  // The report of the task has its error, beside its output.
  const isReported = slowest?.failure === 'failed' || isUpdating(service);
  const behind = service.ServiceStatus?.Held?.Message ?? ((isReported && slowest?.failure) || slowest?.text);
  const action = style.isLive && service.UpdateStatus?.State === 'rollback_started' ? 'rolling back: ' : '';
  return `${action}${header}${behind === undefined ? '' : ` (${behind})`}`;
}
