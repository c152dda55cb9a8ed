/** Options of the log driver: how much of a task's output its node keeps. Pure. */
import { invalid } from '../../lib/errors.ts';
import type { TaskSpec } from '../spec.ts';
import { logTarget } from './log-targets.ts';
import { bytesIn } from './size.ts';

export interface LogLimits {
  readonly fileBytesMax: number;
  readonly filesMax: number;
  /** Keeps nothing: the driver `none`. */
  readonly discards: boolean;
}

type LogDriver = TaskSpec['LogDriver'];

/**
 * The drivers that keep the output in files on the node. Their formats differ in Docker, but
 * clients read logs through the API only.
 */
const fileDrivers = ['', 'json-file', 'local'];
const defaults = { fileBytesMax: 10 * 1000 * 1000, filesMax: 3 };
const filesMost = 1000;

/** Docker's other options of these drivers. They have no effect here. */
const ignoredOptions = new Set([
  'cache-compress',
  'cache-disabled',
  'cache-max-file',
  'cache-max-size',
  'compress',
  'env',
  'env-regex',
  'labels',
  'labels-regex',
  'max-buffer-size',
  'mode',
  'tag',
]);

/**
 * Reads the limits of a log from `max-size` and `max-file`. Logs are always bounded. A log that
 * goes to a server is kept in files, too: `service logs` shows it, and the server may be
 * unreachable. Errors: `invalid`.
 */
export function logLimits(driver: LogDriver): LogLimits {
  const name = driver?.Name ?? '';
  const discards = name === 'none';
  if (discards) return { ...defaults, discards };
  const { 'cache-max-size': cacheSize, 'cache-max-file': cacheFiles, ...given } = driver?.Options ?? {};
  const isSent = logTarget(driver) !== undefined;
  const cache = isSent ? { 'max-size': cacheSize ?? '20m', 'max-file': cacheFiles ?? '5' } : {};
  const { 'max-size': size, 'max-file': files, ...others } = { ...cache, ...given };
  const unknown = fileDrivers.includes(name)
    ? Object.keys(others).find((option) => !ignoredOptions.has(option))
    : undefined;
  if (unknown !== undefined) {
    throw invalid(`unknown log opt '${unknown}' for ${name || 'json-file'} log driver`);
  }
  const filesMax = files === undefined ? defaults.filesMax : Number(files);
  if (!Number.isInteger(filesMax) || filesMax < 1) {
    throw invalid(`invalid log option max-file: "${files ?? ''}": use a number from 1`);
  }
  // Docker counts this size in powers of 1,000: `10m` is 10,000,000 bytes.
  const fileBytesMax = size === undefined ? defaults.fileBytesMax : (bytesIn(size, 1000) ?? 0);
  if (fileBytesMax === 0) throw invalid(`invalid log option max-size: "${size}": use a size like 10m`);
  return { fileBytesMax, filesMax: Math.min(filesMax, filesMost), discards };
}

/** Warnings about options that have no effect, or not the expected one. */
export function logWarnings({
  Name: name = '',
  Options: options = {},
}: NonNullable<LogDriver> = {}): readonly string[] {
  if (name === 'none') return [];
  if (name === 'journald') {
    return ['journald gets no fields such as CONTAINER_NAME here: set the log option tag, and use "journalctl -t TAG"'];
  }
  if (logTarget({ Name: name, Options: options }) !== undefined) return [];
  if (!fileDrivers.includes(name)) {
    return [
      `log driver "${name}" is not built yet: nothing is sent there. The nodes keep the log in files, as with json-file; "service logs" shows it`,
    ];
  }
  const without = Object.keys(options).filter((option) => ignoredOptions.has(option));
  return [
    ...(without.length > 0 ? [`log options without effect here: ${without.sort().join(', ')}`] : []),
    ...(Number(options['max-file']) > filesMost ? [`at most ${filesMost} log files of a task are kept`] : []),
  ];
}
