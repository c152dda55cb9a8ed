/** The end of restic's input, which races with the start of its wrapper. `cat` stands in for restic. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test, vi } from 'vitest';
import { realClock } from '../../../src/lib/real.ts';
import { runRestic } from '../../../src/node/recovery/restic/process.ts';
import { isAll } from '../../support/tier.ts';

test('every short input ends', async () => {
  const bin = mkdtempSync(join(tmpdir(), 'tsc-restic-'));
  writeFileSync(join(bin, 'restic'), '#!/bin/sh\nexec cat\n', { mode: 0o755 });
  vi.stubEnv('PATH', `${bin}${delimiter}${process.env['PATH']}`);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(bin, { recursive: true });
  });
  const { signal } = new AbortController();
  const repeat = async () => {
    for (let count = 0; count < (isAll ? 750 : 25); count++) {
      const call = { args: [], input: Readable.from([Buffer.from('short')]), quietMaxMs: 60_000, signal };
      expect(await text(runRestic({ RESTIC_REPOSITORY: '/none' }, call, realClock))).toBe('short');
    }
  };
  await Promise.all(Array.from({ length: 4 }, repeat));
});
