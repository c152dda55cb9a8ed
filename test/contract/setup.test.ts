/** `scripts/apt/install` with the real apt and dpkg, in a throw-away Debian 13 whose only repository is a folder. */
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { installedPath } from '../../src/lib/installation.ts';
import { execute, must } from '../e2e/hosts.ts';
import { type Debian13Host, lacksDebian13, startDebian13 } from '../support/debian13.ts';
import { isAll } from '../support/tier.ts';

/**
 * `publish NAME VERSION [FIELDS [SERVER]]` adds a server whose package makes the calls that debhelper
 * writes. It cannot be configured while `/break-NAME` exists.
 */
const publish = String.raw`#!/bin/sh -e
cd "$(mktemp -d)"; chmod 755 .; mkdir -p DEBIAN etc/init.d usr/lib/systemd/system
printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: test\nDescription: a server\n%s\n' "$1" "$2" "$3" | grep . >DEBIAN/control
server=$4; [ -n "$server" ] || server=$1
echo "version $2" >etc/$1.conf; echo /etc/$1.conf >DEBIAN/conffiles
printf '[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\n' >usr/lib/systemd/system/$server.service
cat >etc/init.d/$server <<END
#!/bin/sh
### BEGIN INIT INFO
# Provides: $server
# Default-Start: 2 3 4 5
# Default-Stop: 0 1 6
### END INIT INFO
touch /started-$server
END
cat >DEBIAN/postinst <<END
#!/bin/sh -e
while [ -e /pause ]; do touch /paused; sleep 0.1; done
[ ! -e /break-$1 ]
update-rc.d $server defaults
if deb-systemd-helper --quiet was-enabled $server.service; then deb-systemd-helper enable $server.service; else deb-systemd-helper update-state $server.service; fi
invoke-rc.d --force $server start
END
chmod +x DEBIAN/postinst etc/init.d/$server
deb=$1-$2.deb; dpkg-deb -Znone --build . /repo/$deb >/dev/null
{ cat DEBIAN/control; cd /repo; printf 'Filename: ./%s\nSize: %s\nSHA256: %.64s\n\n' $deb "$(stat -c %s $deb)" "$(sha256sum $deb)"; } >>/repo/Packages
`;

/** `hold PATH` takes a lock as apt does, and keeps it until `/held` is gone. */
const hold = `#!/usr/bin/perl
use Fcntl; open(F, ">", $ARGV[0]) or die; my $range = pack("s x62", F_WRLCK); fcntl(F, F_SETLK, $range) or die;
open(HELD, ">", "/held"); select(undef, undef, undef, 0.05) while -e "/held"`;

/** Rust's `sort` ignores punctuation in most locales, while its `comm` demands the order of bytes. */
const collatingSort = '#!/bin/sh\n[ "$LC_ALL" = C ] || set -- -d "$@"\nexec /usr/bin/sort "$@"';

describe.skipIf(lacksDebian13())('set-up', () => {
  const netns = 'tsc-setup';
  let debian: Debian13Host;

  async function sh(line: string, { input = '', exitCode = 0 } = {}): Promise<string> {
    const [program, ...args] = debian.command(`exec 2>&1; ${line}`);
    const { code, stdout } = await execute(program, args, { input });
    expect(code, stdout).toBe(exitCode);
    return stdout;
  }
  const put = (path: string, input: string) => sh(`cat >${path} && chmod +x ${path}`, { input });
  const byHand = (args: string) => sh(`apt-get update -qq && apt-get -qqy ${args}`);
  const listEnabled = () => sh('find /etc/systemd /etc/rc?.d -type l ! -name "K*" | sort');

  beforeAll(async () => {
    await execute('ip', ['netns', 'delete', netns]);
    await must('ip', ['netns', 'add', netns]);
    debian = await startDebian13(netns);
    await sh(`mkdir /repo /apt && rm -f /usr/sbin/policy-rc.d /var/lib/apt/lists/*_*
      echo 'deb [trusted=yes] file:/repo ./' >/etc/apt/sources.list`);
    await put('/usr/bin/publish', publish);
    await put('/usr/bin/hold', hold);
    for (const name of ['install', 'no-servers'])
      await put(`/apt/${name}`, readFileSync(installedPath(`scripts/apt/${name}`), 'utf8'));
    await sh('publish own 1');
    await byHand('install own');
    await sh('rm /started-own');
  });

  afterAll(async () => {
    await debian.stop();
    await must('ip', ['netns', 'delete', netns]);
  });

  test("starts and enables no server, not even at a later upgrade, and keeps the machine's own", async () => {
    const before = await listEnabled();
    expect(before).toMatch(/S01own[^]*wants\/own\.service/);
    await sh("publish own 2 && publish needed 1 && publish web 1 'Depends: needed, own (>= 2)'");
    expect(await sh('/apt/install web')).toMatch(/^setup: installed.*: needed web$/m);
    expect(await sh('ls /')).not.toContain('started');
    expect(await listEnabled()).toBe(before);
    await sh('publish web 2');
    expect(await byHand('install web')).toContain('Setting up web (2)');
    expect(await listEnabled()).toBe(before);
  });

  test.each([
    ['unpacked', 'dpkg --unpack /repo/unpacked-2.deb'],
    ['half-configured', 'touch /break-half-configured; ! dpkg -i /repo/half-configured-2.deb; rm /break-*'],
  ])("keeps a server of the machine's own that an upgrade has left %s", async (state, upgrade) => {
    await sh(`publish ${state} 1`);
    await byHand(`install ${state}`);
    await sh(`publish ${state} 2; publish beside-${state} 1; ${upgrade}`);
    expect(await sh(`dpkg --status ${state}`)).toContain(`ok ${state}`);
    const before = await listEnabled();
    expect(before).toContain(`wants/${state}.service`);
    const output = await sh(`/apt/install beside-${state}`);
    expect(await listEnabled()).toBe(before);
    expect(output).toMatch(new RegExp(`^setup: installed.*: beside-${state}$`, 'm'));
    expect(await sh(`dpkg --status ${state}`)).toContain('ok installed');
  });

  test("keeps a server of the machine's own that moves into a new package", async () => {
    await sh('publish whole 1');
    await byHand('install whole');
    const before = await listEnabled();
    await sh("publish part 1 'Replaces: whole' whole; /apt/install part");
    expect(await listEnabled()).toBe(before);
  });

  test('keeps a unit that the administrator has written in place of a removed package', async () => {
    await sh('publish custom 1');
    await byHand('install custom');
    await sh('cp /usr/lib/systemd/system/custom.service /etc/systemd/system');
    await byHand('remove custom');
    await sh('ln -sf ../custom.service /etc/systemd/system/multi-user.target.wants; /apt/install custom');
    expect(await listEnabled()).toContain('wants/custom.service');
  });

  test('says how to finish what it has left unfinished, and then enables no server', async () => {
    const before = await listEnabled();
    await sh("publish broken 1; publish waiting 1 'Depends: broken'; touch /break-broken");
    await sh('/apt/install waiting', { exitCode: 100 });
    const output = await sh('/apt/install waiting', { exitCode: 100 });
    const advice = /run "(.+)"/.exec(output)?.[1];
    expect(await sh(`rm /break-broken; ${advice}`)).toMatch(/^setup: installed.*: broken waiting$/m);
    expect(await listEnabled()).toBe(before);
    expect(await sh('ls /var/lib')).not.toContain('tscluster');
  });

  test('keeps a configuration file that is there already, and asks nothing', async () => {
    await sh('publish configured 1; echo mine >/etc/configured.conf');
    expect(await sh('/apt/install configured')).toMatch(/^setup: installed.*: configured$/m);
    expect(await sh('cat /etc/configured.conf')).toBe('mine\n');
  });

  const locks = [
    ['lists', '/var/lib/apt/lists/lock'],
    ['frontend', '/var/lib/dpkg/lock-frontend'],
    ['archives', '/var/cache/apt/archives/lock'],
    ['database', '/var/lib/dpkg/lock'],
  ];
  test.each(isAll ? locks : locks.slice(0, 2))(
    'waits for another program that holds the lock of the %s',
    async (name, lock) => {
      const output = await sh(`publish after-${name} 1; hold ${lock} & until [ -e /held ]; do sleep 0.05; done
      { /apt/install after-${name} 2>&1 || echo "exit $?"; rm -f /held; } |
        while read -r line; do echo "$line"; case $line in *waiting*) rm -f /held; esac; done`);
      expect(output.trimEnd().split('\n').slice(1)).toEqual([
        expect.stringContaining(`waiting for another program: Could not get lock ${lock}.`),
        `setup: installed, with no server started or enabled: after-${name}`,
      ]);
    },
  );

  test('fails after a failed update of the lists only if it has left a package out', async () => {
    await put('/etc/apt/sources.list.d/down.list', 'deb [trusted=yes] http://127.0.0.1:1/ ./');
    await put('/etc/apt/apt.conf.d/once', 'Acquire::Retries 0;');
    onTestFinished(async () => void (await sh('rm /etc/apt/sources.list.d/down.list')));
    expect(await sh('publish near 1; /apt/install near')).toMatch(/going on with the lists[^]*installed.*: near$/m);
    const output = await sh('publish nearer 1; /apt/install far nearer', { exitCode: 100 });
    expect(output).toMatch(/far is left out[^]*installed.*: nearer\n.*apt failed to update its lists/);
  });

  test('fails, and blames no package, if apt can install nothing', async () => {
    await sh("publish fine 1; publish needy 1 'Depends: absent'; dpkg --force-depends -i /repo/needy-1.deb");
    onTestFinished(async () => void (await sh('dpkg --purge needy')));
    const output = await sh('/apt/install fine', { exitCode: 100 });
    expect(output).toMatch(/apt failed: E: Unmet dependencies/);
    expect(output).not.toContain('left out');
  });

  test('names what it has installed in a locale that sorts otherwise', async () => {
    await sh('mkdir /rust; publish sorted1 1; publish sorted-common 1');
    await put('/rust/sort', collatingSort);
    const output = await sh('PATH=/rust:$PATH LANG=en_US.UTF-8 /apt/install sorted1 sorted-common');
    expect(output).toMatch(/^setup: installed.*: sorted-common sorted1$/m);
  });

  test('does not revive a server that was removed, but not purged', async () => {
    await sh('publish removed 1');
    await byHand('install removed');
    await byHand('remove removed');
    await sh('/apt/install removed');
    expect(await listEnabled()).not.toContain('removed');
  });

  test('leaves out only a package that is missing, or that would remove another', async () => {
    await sh("publish rival 1 'Conflicts: own' && publish good 1");
    const output = await sh('/apt/install absent good rival');
    expect(output.match(/\w+(?= is left out)/g)).toEqual(['absent', 'rival']);
    expect(output).toMatch(/^setup: installed.*: good$/m);
  });

  test('says where apt goes on when it is interrupted, and enables no server', async () => {
    const before = await listEnabled();
    const output = await sh(`publish late 1; touch /pause; /apt/install late >/log 2>&1 &
      until [ -e /paused ]; do sleep 0.1; done; kill $!; wait $! || echo "exit $?"; rm /pause /paused; cat /log`);
    const log = /^exit 130$[^]*apt finishes in the background.* (\S+) lists/m.exec(output)?.[1];
    await expect.poll(() => sh('dpkg --configure -a && dpkg --status late')).toContain('ok installed');
    expect(await sh(`cat ${log}`)).toContain('Setting up late');
    expect(await listEnabled()).toBe(before);
  });

  test('leaves no server enabled and no policy when it is killed', async () => {
    const before = await listEnabled();
    await sh(`publish slow 1; rm -f /paused; touch /pause; setsid /apt/install slow >/log 2>&1 &
      until [ -e /paused ]; do sleep 0.1; done; kill -9 -$!; rm /pause`);
    await expect.poll(() => sh('dpkg --configure -a && dpkg --status slow')).toContain('ok installed');
    expect(await listEnabled()).toBe(before);
    expect(await sh('ls / /usr/sbin')).not.toMatch(/policy-rc|started-slow/);
  });
});
