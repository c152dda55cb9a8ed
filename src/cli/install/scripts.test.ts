/** The machine's apt, on folders of the test and with a dpkg that only notes its calls. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { findProgram } from '../../worker/system/programs.ts';
import { aptScript, avoidIdleHaproxy } from './scripts.ts';

const locks = [
  'var/lib/apt/lists/lock',
  'var/cache/apt/archives/lock',
  'var/lib/dpkg/lock',
  'var/lib/dpkg/lock-frontend',
];
/** Takes a lock as apt does, and keeps it until the test's file `hold` is gone. */
const holder = `use Fcntl; my ($dir, $path) = @ARGV; open(F, ">", "$dir/$path") or die;
my $range = pack("s x62", F_WRLCK); fcntl(F, F_SETLK, $range) or die;
print "locked\\n"; close STDOUT; select(undef, undef, undef, 0.05) while -e "$dir/hold"`;

function newSystem(more: Record<string, string> = {}): string {
  const dir = mkdtempSync(join(tmpdir(), 'apt-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const control = 'Package: ours\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: none\n';
  const files = {
    config: `Dir "${dir}"; APT::Architecture "amd64"; APT::Sandbox::User "root"; Dir::Bin::dpkg "${dir}/dpkg";`,
    dpkg: `#!/bin/sh\necho "$*" >>${dir}/calls`,
    'ours/DEBIAN/control': control,
    'etc/apt/sources.list': '',
    'var/lib/dpkg/status': '',
    'holder.pl': holder,
    hold: '',
    ...more,
  };
  const folders = [
    'var/lib/dpkg/updates',
    'var/lib/apt/lists/partial',
    'var/cache/apt/archives/partial',
    'var/log/apt',
  ];
  for (const name of [...folders, ...Object.keys(files).map(dirname)]) mkdirSync(join(dir, name), { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(join(dir, name), text, { mode: 0o755 });
  execFileSync('dpkg-deb', ['--nocheck', '-Znone', '--build', 'ours'], { cwd: dir, stdio: 'ignore' });
  return dir;
}

async function hold(dir: string, lock: string): Promise<void> {
  await once(spawn('perl', [join(dir, 'holder.pl'), dir, lock]).stdout, 'data');
}

/** The lock is given up when the script says that it waits, unless `keepsLock`. */
async function install(dir: string, { limitS = 600, keepsLock = false } = {}) {
  const env = { PATH: `${dir}/bin:${process.env['PATH']}`, APT_CONFIG: join(dir, 'config'), LC_ALL: 'C' };
  const child = spawn('sh', ['-c', `exec </dev/null 2>&1\n${aptScript(limitS)}`, 'sh', join(dir, 'ours.deb')], {
    cwd: dir,
    env,
  });
  let output = '';
  child.stdout.on('data', (chunk) => {
    output += chunk;
    if (!keepsLock && output.includes('Waiting for process')) rmSync(join(dir, 'hold'), { force: true });
  });
  const [code] = await once(child, 'close');
  const calls = existsSync(join(dir, 'calls')) ? readFileSync(join(dir, 'calls'), 'utf8') : '';
  return { code, output, unpacked: calls.match(/--unpack/g)?.length ?? 0 };
}

describe.skipIf(findProgram('apt-get') === undefined)('the installation', () => {
  test.each(locks)('outlasts another program that holds %s', async (lock) => {
    const dir = newSystem();
    await hold(dir, lock);
    expect(await install(dir)).toEqual({
      code: 0,
      output: expect.stringContaining(`holds ${dir}/${lock}\n`),
      unpacked: 1,
    });
  });

  test('tries again if another program takes a lock just before apt does', async () => {
    const race = `[ "$1" = -qy ] && [ -e hold ] && { perl holder.pl . ${locks[1]} >ready & until [ -s ready ]; do sleep 0.05; done; }`;
    const dir = newSystem({ 'bin/apt-get': `#!/bin/sh\n${race}\nexec ${findProgram('apt-get')} "$@"` });
    const output = expect.stringMatching(/Could not get lock.*Waiting for process/s);
    expect(await install(dir)).toEqual({ code: 0, output, unpacked: 1 });
  });

  test('names the process that keeps a lock beyond the limit', async () => {
    const dir = newSystem();
    await hold(dir, locks[0]);
    const output = expect.stringMatching(/Gave up after 1 s: let process \d+ finish/);
    expect(await install(dir, { limitS: 1, keepsLock: true })).toEqual({ code: 1, output, unpacked: 0 });
  });

  test('does not repeat what fails for another reason', async () => {
    const dir = newSystem({ dpkg: '#!/bin/sh\necho "$*" >>"${0%/*}/calls"; case "$*" in *--unpack*) exit 1; esac' });
    expect(await install(dir)).toMatchObject({ code: 1, unpacked: 1 });
  });
});

describe("HAProxy's own service", () => {
  /** Each word is a file that stands for a fact of the host. */
  const programs = `systemctl() { [ -e unit ] && case "$*" in 'disable --now haproxy.service') rm running; esac; }
dpkg() { echo 'missing     /usr/share/doc/haproxy/NEWS'; [ ! -e edited ] || echo '??5?????? c /etc/haproxy/haproxy.cfg'; }`;
  const brings = 'touch unit running automatic';

  test.each([
    ['is off if the installation brought it', '', [brings], false],
    ['is off after a failed run and a second one', '', [`${brings}; false`, 'true'], false],
    ['is off after a killed run and a second one', '', [`${brings}; kill -9 $$`, 'true'], false],
    ['need not come at all', '', ['true'], false],
    ['stays if the host had it', brings, ['true'], true],
    ['stays if the user has installed it after a failed run', '', ['false', 'touch unit running'], true],
    ['stays if the user has configured it after a failed run', '', [`${brings}; false`, 'touch edited'], true],
    ['stays at an upgrade if the user has turned it on', '', [brings, 'touch running'], true],
  ])('%s', (_, before, runs, isRunning) => {
    const cwd = mkdtempSync(join(tmpdir(), 'apt-'));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    writeFileSync(join(cwd, 'apt-mark'), '#!/bin/sh\n[ ! -e automatic ] || echo haproxy', { mode: 0o755 });
    const sh = (script: string) => spawnSync('sh', ['-c', `PATH=.:$PATH\n${programs}\n${script}`], { cwd }).status;
    sh(before);
    for (const run of runs) expect(sh(avoidIdleHaproxy(run, 'note')) === 0).toBe(!/false|kill/.test(run));
    expect(['running', 'note'].map((name) => existsSync(join(cwd, name)))).toEqual([isRunning, false]);
  });
});
