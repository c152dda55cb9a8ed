/** `scripts/apt/install` with the real apt and dpkg, in a throw-away Debian 13 whose only repository is a folder. */
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { installedPath } from '../../src/lib/installation.ts';
import { execute, must } from '../e2e/hosts.ts';
import { type Debian13Host, lacksDebian13, startDebian13 } from '../support/debian13.ts';

/** `publish NAME VERSION [FIELD]` adds a server whose package makes the calls that debhelper writes. */
const publish = String.raw`#!/bin/sh -e
cd "$(mktemp -d)"; chmod 755 .; mkdir -p DEBIAN etc/init.d usr/lib/systemd/system
printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: test\nDescription: a server\n%s\n' "$1" "$2" "$3" | grep . >DEBIAN/control
printf '[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\n' >usr/lib/systemd/system/$1.service
cat >etc/init.d/$1 <<END
#!/bin/sh
### BEGIN INIT INFO
# Provides: $1
# Default-Start: 2 3 4 5
# Default-Stop: 0 1 6
### END INIT INFO
touch /started-$1
END
cat >DEBIAN/postinst <<END
#!/bin/sh -e
while [ -e /pause ]; do touch /paused; sleep 0.1; done
update-rc.d $1 defaults
if deb-systemd-helper --quiet was-enabled $1.service; then deb-systemd-helper enable $1.service; else deb-systemd-helper update-state $1.service; fi
invoke-rc.d --force $1 start
END
chmod +x DEBIAN/postinst etc/init.d/$1
deb=$1-$2.deb; dpkg-deb -Znone --build . /repo/$deb >/dev/null
{ cat DEBIAN/control; cd /repo; printf 'Filename: ./%s\nSize: %s\nSHA256: %.64s\n\n' $deb "$(stat -c %s $deb)" "$(sha256sum $deb)"; } >>/repo/Packages
`;

describe.skipIf(lacksDebian13())('set-up', () => {
  const netns = 'tsc-setup';
  let debian: Debian13Host;

  function sh(line: string, input?: string): Promise<string> {
    const [program, ...args] = debian.command(`exec 2>&1; ${line}`);
    return execute(program, args, { input }).then(({ code, stdout }) => {
      expect(code, stdout).toBe(0);
      return stdout;
    });
  }
  const byHand = (args: string) => sh(`apt-get update -qq && apt-get -qqy ${args}`);
  const listEnabled = () => sh('find /etc/systemd /etc/rc?.d -type l ! -name "K*" | sort');

  beforeAll(async () => {
    await execute('ip', ['netns', 'delete', netns]);
    await must('ip', ['netns', 'add', netns]);
    debian = await startDebian13(netns);
    await sh(`mkdir /repo /apt && rm -f /usr/sbin/policy-rc.d /var/lib/apt/lists/*_*
      echo 'deb [trusted=yes] file:/repo ./' >/etc/apt/sources.list`);
    const put = (path: string, text: string) => sh(`cat >${path} && chmod +x ${path}`, text);
    await put('/usr/bin/publish', publish);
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

  test('leaves no server enabled and no policy when it is killed', async () => {
    const before = await listEnabled();
    await sh(`publish slow 1; touch /pause; setsid /apt/install slow >/log 2>&1 &
      until [ -e /paused ]; do sleep 0.1; done; kill -9 -$!; rm /pause`);
    await expect.poll(() => sh('dpkg --configure -a && dpkg --status slow')).toContain('ok installed');
    expect(await listEnabled()).toBe(before);
    expect(await sh('ls / /usr/sbin')).not.toMatch(/policy-rc|started-slow/);
  });
});
