import { humanDuration } from '../../model/values/duration.ts';

export function ago(timestamp: string | undefined, nowMs: number): string {
  const at = Date.parse(timestamp ?? '');
  return Number.isNaN(at) ? '' : `${humanDuration(Math.max(nowMs - at, 0))} ago`;
}
