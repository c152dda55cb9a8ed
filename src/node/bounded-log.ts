import { fstatSync, ftruncateSync } from 'node:fs';
import type { Log } from '../lib/log.ts';

const linesBetweenLooks = 100;

/**
 * For a process whose standard error may be a file that nobody rotates: it begins again when it is
 * full.
 */
export function boundedLog(log: Log, bytesMax: number): Log {
  let lines = 0;
  const look = () => {
    if (++lines % linesBetweenLooks !== 1) return;
    const stderr = fstatSync(2);
    if (stderr.isFile() && stderr.size > bytesMax) ftruncateSync(2, 0);
  };
  const looking =
    (write: Log['info']): Log['info'] =>
    (message, fields) => {
      look();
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
