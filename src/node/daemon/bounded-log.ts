import { fstatSync, ftruncateSync } from 'node:fs';
import type { Log } from '../../lib/log.ts';

const linesPerCheck = 100;

/**
 * Wraps a log so that stderr is emptied when it is a file and grows beyond `bytesMax`, because
 * nothing rotates that file.
 */
export function boundedLog(log: Log, bytesMax: number): Log {
  let lines = 0;
  const truncateIfFull = () => {
    if (++lines % linesPerCheck !== 1) return;
    const stderr = fstatSync(2);
    if (stderr.isFile() && stderr.size > bytesMax) ftruncateSync(2, 0);
  };
  const looking =
    (write: Log['info']): Log['info'] =>
    (message, fields) => {
      truncateIfFull();
      write(message, fields);
    };
  return {
    debug: looking(log.debug),
    info: looking(log.info),
    warn: looking(log.warn),
    error: looking(log.error),
    part: (name) => boundedLog(log.part(name), bytesMax),
  };
}
