import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { tryCrun } from './crun.ts';
import { OciRuntimes } from './runtimes.ts';

test.each([
  ['runs a container', '1.21 +CAP +SECCOMP', 0, 'crun'],
  ["is Debian 12's", '1.8.1 +CAP +SECCOMP', 0, 'runc'],
  ["is Ubuntu 24.04's", '1.14.1 +CAP +SECCOMP', 0, 'runc'],
  ['cannot run a container', '1.21 +CAP +SECCOMP', 1, 'runc'],
  ['would ignore the system call filter', '1.21 +CAP', 0, 'runc'],
  ['is too old', '0.17 +CAP +SECCOMP', 0, 'runc'],
])('with a crun that %s (%s, exit code %d), the default runtime is %s', async (_, version, code, expected) => {
  const directory = mkdtempSync(join(tmpdir(), 'crun-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const crun = join(directory, 'crun');
  writeFileSync(crun, `#!/bin/sh\n[ "$1" = --version ] || exit ${code}\necho crun version ${version}\n`, {
    mode: 0o755,
  });
  const runtimes = new OciRuntimes({ crun });
  const trial = { directory, cgroupParent: '/test', host: { arch: 'x64', kernel: '6.1' } };
  expect(await runtimes.preferCrun((binary) => tryCrun(binary, trial), silentLog)).toBe(expected);
  expect(runtimes.get('').binary).toBe(expected === 'crun' ? crun : undefined);
  expect(runtimes.get('runc').binary).toBeUndefined();
  // With no-new-privileges, only a service that names crun gets it.
  expect([runtimes.get('', true).binary, runtimes.get('crun', true).binary]).toEqual([undefined, crun]);
  expect(runtimes.get('crun').isOldCrun).toBe(expected === 'runc');
});
