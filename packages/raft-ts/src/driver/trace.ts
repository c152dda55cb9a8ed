import type { TraceEvent } from '../core/types.ts';

/** Formats an event as one line of JSON. Bytes are replaced by their length. */
export function traceLine(event: TraceEvent): string {
  return JSON.stringify(event, (_key, value: unknown) =>
    value instanceof Uint8Array ? { bytes: value.length } : value,
  );
}
