import { closeSync, constants, existsSync, openSync } from 'node:fs';
import { Socket } from 'node:net';
import { type Clock, deadline } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { healthCheckBytesMax } from '../../../tasks/output.ts';
import { run } from '../../system/run.ts';

/**
 * How long a probe's output is awaited after its end. A child of the probe may keep the pipe open.
 */
const drainLimitMs = 1_000;

/**
 * Opens the pipe at `path` for the output of one probe; the first probe creates it. Returns the
 * function that closes it and gives the end of what was written.
 */
export async function captureOutput(clock: Clock, path: string): Promise<() => Promise<string>> {
  if (!existsSync(path)) await run('mkfifo', ['-m', '600', path]);
  const pipe = new Socket({ fd: openSync(path, constants.O_RDONLY | constants.O_NONBLOCK), writable: false });
  // The shim opens the pipe once for each stream. A quick probe ends the first before the second is
  // open, and without a writer of our own the reader would take that for the end.
  const writer = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
  let text = '';
  pipe.setEncoding('utf8').on('error', () => {});
  pipe.on('data', (more: string) => {
    text = (text + more).slice(-healthCheckBytesMax);
  });
  const closed = new Promise((resolve) => pipe.once('close', resolve));
  return async () => {
    closeSync(writer);
    await deadline(clock, drainLimitMs, closed, () => new ClusterError('deadline', 'reading a probe')).catch(() => {});
    pipe.destroy();
    return text;
  };
}
