/** `test/contract/volume-saves.test.ts` has the real rsync, which does not fail in silence. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { realClock } from '../../lib/real.ts';
import { takeSnapshot } from './snapshot.ts';

/** Each confined program: it copies nothing, ends well, and its digest is the number of files. */
const idle = String.raw`#!/usr/bin/env perl
use Socket;
chdir $ARGV[4] or die;
socket(my $link, AF_UNIX, SOCK_STREAM, 0) or die;
connect($link, pack_sockaddr_un($ARGV[5])) or die;
print scalar(() = glob '_data/*'), "\n" if $ARGV[-1] =~ /sha256sum/;
`;

test('a snapshot that lacks a file is refused, although its programs have ended well', async () => {
  const root = mkdtempSync(join(tmpdir(), 'tsc-snapshot-'));
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(root, { recursive: true });
  });
  const [directory, into, programs] = ['volumes', 'draft', 'bin'].map((name) => join(root, name));
  for (const folder of [join(directory, 'data', '_data'), into, programs]) mkdirSync(folder, { recursive: true });
  writeFileSync(join(programs, 'unshare'), idle, { mode: 0o755 });
  vi.stubEnv('PATH', `${programs}${delimiter}${process.env['PATH']}`);
  const take = () =>
    takeSnapshot({
      directory,
      names: ['data'],
      into: () => into,
      whilePaused: (work) => work(),
      onProgress: () => {},
      signal: new AbortController().signal,
      clock: realClock,
    });
  await expect(take()).resolves.toBeUndefined();
  writeFileSync(join(directory, 'data', '_data', 'rows'), 'rows');
  await expect(take()).rejects.toThrow('the copy of "data" differs from the original');
});
