/** Durations as Go writes them: `1m30s`, `250ms`. Docker's documents count nanoseconds. */
import { invalid } from '../../lib/errors.ts';

const nanosPerUnit: Readonly<Record<string, number>> = {
  ns: 1,
  us: 1e3,
  µs: 1e3,
  ms: 1e6,
  s: 1e9,
  m: 60e9,
  h: 3600e9,
};

function read(text: string): number | undefined {
  if (text === '0') return 0;
  const match = /^([+-]?)((?:\d+(?:\.\d*)?|\.\d+)(?:ns|us|µs|ms|s|m|h))+$/.exec(text);
  if (match === null) return undefined;
  let nanos = 0;
  for (const [, amount, unit] of text.matchAll(/(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|ms|s|m|h)/g)) {
    nanos += Number(amount) * (nanosPerUnit[unit ?? ''] ?? 0);
  }
  return Math.round(match[1] === '-' ? -nanos : nanos);
}

/** Parses a duration into nanoseconds. Errors: `invalid`, with Go's message. */
export function parseDuration(text: string): number {
  const nanos = read(text);
  if (nanos === undefined) throw invalid(`time: invalid duration "${text}"`);
  if (Math.abs(nanos) > Number.MAX_SAFE_INTEGER) throw invalid(`time: duration "${text}" is too long`);
  return nanos;
}

/** Writes leading days as hours, since Go's durations have none. Other text stays as it is. */
export function convertDays(text: string): string {
  const converted = text.replace(/^(\d+(?:\.\d+)?)d/, (_, days: string) => `${Number(days) * 24}h`);
  return read(converted) === undefined ? text : converted;
}

/** Returns milliseconds, or undefined for an invalid or negative duration. */
export function durationMs(text: string): number | undefined {
  const nanos = read(text);
  return nanos === undefined || nanos < 0 ? undefined : Math.round(nanos / 1e6);
}

/** Formats nanoseconds as Go prints a duration. */
export function formatDuration(nanos: number): string {
  if (nanos === 0) return '0s';
  const sign = nanos < 0 ? '-' : '';
  const size = Math.abs(nanos);
  if (size < 1e3) return `${sign}${size}ns`;
  if (size < 1e6) return `${sign}${size / 1e3}µs`;
  if (size < 1e9) return `${sign}${size / 1e6}ms`;
  const hours = Math.floor(size / 3600e9);
  const minutes = Math.floor((size % 3600e9) / 60e9);
  const seconds = (size % 60e9) / 1e9;
  return `${sign}${hours > 0 ? `${hours}h` : ''}${hours > 0 || minutes > 0 ? `${minutes}m` : ''}${seconds}s`;
}

/** A span in words, rounded as Docker does: `6 seconds`, `About a minute`, `2 hours`. */
export function humanDuration(spanMs: number): string {
  const seconds = Math.floor(spanMs / 1000);
  if (seconds < 1) return 'Less than a second';
  if (seconds === 1) return '1 second';
  if (seconds < 60) return `${seconds} seconds`;
  const minutes = Math.floor(seconds / 60);
  if (minutes === 1) return 'About a minute';
  if (minutes < 60) return `${minutes} minutes`;
  const hours = Math.floor(minutes / 60 + 0.5);
  if (hours === 1) return 'About an hour';
  if (hours < 48) return `${hours} hours`;
  const days = Math.floor(hours / 24);
  if (hours < 24 * 7 * 2) return `${days} days`;
  if (hours < 24 * 30 * 2) return `${Math.floor(days / 7)} weeks`;
  if (hours < 24 * 365 * 2) return `${Math.floor(days / 30)} months`;
  return `${Math.floor(days / 365)} years`;
}
