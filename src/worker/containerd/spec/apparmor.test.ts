import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { AppArmor } from './apparmor.ts';

const list = 'kernel/security/apparmor/profiles';
const loaded = 'crun (unconfined)\ntscluster-default (enforce)\n';

/** A host with these files in /sys, whose parser notes each run. */
function world(files: Record<string, string>, isContainer = false) {
  const folder = mkdtempSync(join(tmpdir(), 'apparmor-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const write = (path: string, text: string) => {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text, { mode: 0o755 });
  };
  const parserDoes = (script: string) => write('parser', `#!/bin/sh\ncd ${folder}; echo >>runs; ${script}\n`);
  const mend = () => parserDoes(`cat >input; printf '${loaded}' >${list}`);
  for (const [path, text] of Object.entries({ ...files, runs: '' })) write(path, text);
  mend();
  const host = { systemFolders: [folder], policyFolder: folder, parser: join(folder, 'parser'), isContainer };
  const read = (path: string) => readFileSync(join(folder, path), 'utf8');
  return { appArmor: new AppArmor(silentLog, host), host, write, read, parserDoes, mend };
}

test('a new daemon replaces the loaded profile once, and loads it again when it is gone', async () => {
  const { appArmor, write, read } = world({ [list]: loaded });
  expect(await appArmor.start()).toEqual({ appArmor: true, warnings: [] });
  expect(await appArmor.profile()).toBe('tscluster-default');
  expect(read('runs')).toHaveLength(1);
  write(list, 'crun (unconfined)\n');
  await Promise.all([appArmor.profile(), appArmor.profile()]);
  expect(read('runs')).toHaveLength(2);
});

test('the profile names ABI 3.0 where the parser has it', async () => {
  const [current, old] = [world({ [list]: '', 'abi/3.0': '' }), world({ [list]: '' })];
  await Promise.all([current.appArmor.start(), old.appArmor.start()]);
  expect(current.read('input')).toMatch(/^abi <abi\/3.0>,/);
  expect(old.read('input')).not.toContain('abi <');
});

test('a profile that cannot be loaded refuses containers, with the reason, until it can', async () => {
  const { appArmor, parserDoes, mend } = world({ [list]: '' });
  parserDoes('echo Permission denied >&2; exit 1');
  const message = expect.stringMatching(/could not be loaded: .*Permission denied\. Repair the package apparmor/);
  expect(await appArmor.start()).toEqual({ appArmor: true, warnings: [message] });
  await expect(appArmor.profile()).rejects.toMatchObject({ kind: 'failed_precondition', message });
  mend();
  expect(await appArmor.profile()).toBe('tscluster-default');
});

test('a load that was interrupted makes the task wait', async () => {
  const { appArmor, parserDoes } = world({ [list]: '' });
  parserDoes('kill -KILL $PPID');
  await expect(appArmor.profile()).rejects.toMatchObject({ kind: 'unavailable', retryable: true });
});

test('the old profile confines containers until it can be replaced', async () => {
  const { appArmor, parserDoes, mend, read } = world({ [list]: loaded });
  parserDoes('exit 1');
  expect(await appArmor.profile()).toBe('tscluster-default');
  mend();
  await appArmor.profile();
  expect(read('input')).toContain('profile tscluster-default');
});

test('where AppArmor is on and cannot be used, a warning says why', async () => {
  const off = (why: string) => ({ appArmor: false, warnings: [expect.stringContaining(why)] });
  const noParser = world({ [list]: '' });
  rmSync(noParser.host.parser);
  expect(await noParser.appArmor.start()).toEqual(off('parser is not installed'));
  expect(await world({ 'module/apparmor/parameters/enabled': 'Y\n' }).appArmor.start()).toEqual(off('securityfs'));
  expect(await world({ [list]: '' }, true).appArmor.start()).toEqual(off('runs in a container'));
});

test('where AppArmor is off, there is no profile and no warning', async () => {
  const { appArmor } = world({ 'module/apparmor/parameters/enabled': 'N\n' });
  expect(await appArmor.start()).toEqual({ appArmor: false, warnings: [] });
  expect(await appArmor.profile()).toBeUndefined();
});
