import { closeSync, constants, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { realClock } from '../../../lib/real.ts';
import { captureOutput } from './probe-output.ts';

test('the shim can open the pipe for standard error after it has closed the one for standard output', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'tscluster-probe-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'probe');
  const finish = await captureOutput(realClock, path);
  for (const text of ['out\n', 'err\n']) {
    // Without a reader this fails, where the shim would block.
    const fd = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
    writeSync(fd, text);
    closeSync(fd);
    await pause(50);
  }
  expect(await finish()).toBe('out\nerr\n');
});
