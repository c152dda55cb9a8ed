import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { sleep } from '../../../lib/clock.ts';
import { realClock } from '../../../lib/real.ts';
import { BulkPipe } from './bulk-pipe.ts';

test('a busy pipe grows, and keeps its bytes in order for a reader that pauses', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'tsc-pipe-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'pipe');
  execFileSync('mkfifo', [path]);
  const [input, output] = [new BulkPipe(path, 'input', false), new BulkPipe(path, 'output', false)];
  const [sent, received] = [createHash('sha1'), createHash('sha1')];
  let largeChunks = 0;
  const read = async () => {
    for await (const chunk of output.readChunks(realClock)) {
      received.update(chunk);
      if (chunk.length > 200_000 && ++largeChunks % 10 === 0) await sleep(realClock, 20);
    }
  };
  const reading = read();
  for (let turn = 0; largeChunks < 50; turn++) {
    const bytes = randomBytes([1, 5_000, 700_000][turn % 3]);
    sent.update(bytes);
    await input.writeAll(bytes, realClock);
  }
  input.destroy();
  await reading;
  expect(received.digest('hex')).toBe(sent.digest('hex'));
});
