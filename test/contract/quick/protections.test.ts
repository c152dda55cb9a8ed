/** What the daemon asks of `apparmor_parser` and `runc`, with real and with failing ones. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { silentLog } from '../../../src/lib/log.ts';
import { Runc } from '../../../src/worker/containerd/host/host.ts';
import { AppArmor } from '../../../src/worker/containerd/spec/apparmor.ts';
import { lacks } from '../../support/ability.ts';
import { debian13Root, lacksDebian13 } from '../../support/debian13.ts';

const folder = mkdtempSync(join(tmpdir(), 'tsc-protections-'));
process.env['PATH'] = [folder, process.env['PATH']].join(delimiter);
afterAll(() => rmSync(folder, { recursive: true }));

const program = (name: string, script: string) =>
  writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });

/** Compiles the profile for a kernel with all features, and loads nothing. */
async function expectProfileOf(root: string, parser: string) {
  mkdirSync(join(folder, 'kernel/security/apparmor'), { recursive: true });
  writeFileSync(join(folder, 'kernel/security/apparmor/profiles'), '');
  program('parser', `cat >${folder}/profile`);
  const host = { systemFolders: [folder], policyFolder: join(root, 'etc/apparmor.d'), parser: 'parser' };
  await new AppArmor(silentLog, { ...host, isContainer: false }).profile();
  const input = readFileSync(join(folder, 'profile'), 'utf8');
  expect(input).toMatch(/^abi /);
  const command = `chroot ${root} ${parser} -QK -M /etc/apparmor.d/abi/3.0 -D rule-exprs 2>&1`;
  const dump = execFileSync('sh', ['-c', command], { input, encoding: 'utf8' });

  // The parser shows the regular expression that it makes of each peer.
  const peers = [...dump.matchAll(/^aare: \S*tscluster\S* +-> +(\S+)$/gm)].map(([, one]) => new RegExp(`^${one}$`));
  const isOurs = (label: string) => peers.some((peer) => peer.test(label));
  const own = ['tscluster-default', 'crun//&tscluster-default', 'tscluster-default//&unconfined'];
  expect([...own, 'crun//&tscluster-default//&unconfined'].filter((label) => !isOurs(label))).toEqual([]);
  expect(['crun//&unconfined', 'crun//&docker-default', 'tscluster-default2'].filter(isOurs)).toEqual([]);
}

test.skipIf(lacks('apparmor_parser'))("this system's AppArmor takes the profile, with stacked labels as peers", () =>
  expectProfileOf('/', 'apparmor_parser'),
);

test.skipIf(lacksDebian13())('AppArmor 4 takes the profile, with stacked labels as peers', () =>
  expectProfileOf(debian13Root, '/usr/sbin/apparmor_parser'),
);

test('a runc that once gave no answer does not leave the submounts of read-only mounts writable', async () => {
  const runc = new Runc();
  program('runc', 'kill -KILL $PPID');
  await expect(runc.canProtectSubmounts('6.12')).rejects.toMatchObject({ retryable: true });
  program('runc', 'echo runc version 1.1.15+ds1');
  expect([await runc.canProtectSubmounts('6.12'), await runc.canProtectSubmounts('5.10')]).toEqual([true, false]);
});
