/**
 * A small Debian 13, so that tests meet the programs of today's hosts on whatever system they run.
 * `scripts/setup peer` builds it. None of its services is ever started outside a test's namespace.
 */
import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';

const packages = 'iproute2 nftables conntrack mount iptables ufw firewalld dbus apparmor haproxy pebble ntfy restic';

/** The programs that can stand in for the machine's. They see the machine's files. */
const standIns = {
  ip: 'usr/bin',
  bridge: 'usr/sbin',
  ss: 'usr/bin',
  nft: 'usr/sbin',
  conntrack: 'usr/sbin',
  haproxy: 'usr/sbin',
  pebble: 'usr/bin',
  ntfy: 'usr/bin',
  restic: 'usr/bin',
  mount: 'usr/bin',
  umount: 'usr/bin',
};

/** One that was built from other lists does not count: the machine's programs would fill its gaps. */
const digest = createHash('sha256').update(JSON.stringify({ packages, standIns })).digest('hex').slice(0, 12);
/** Outside the clone, so that a machine builds it once. */
const folder = `/var/cache/tscluster-test-debian13/${digest}`;
export const debian13Root = join(folder, 'root');

export function hasDebian13(): boolean {
  return existsSync(debian13Root);
}

/** For `skipIf`: true when there is no Debian 13, and says so. */
export function lacksDebian13(): boolean {
  if (hasDebian13()) return false;
  process.stderr.write('Tests are skipped: there is no Debian 13 to test with. As root: scripts/setup peer\n');
  return true;
}

/**
 * A `PATH` on which Debian 13's programs come first. iproute2 reads Debian 13's name files, or
 * those in `etc/iproute2` under the folder that the variable `IPROUTE2_ROOT` names.
 */
export function debian13Path(): string {
  return [join(folder, 'bin'), process.env['PATH']].join(delimiter);
}

export interface Debian13Host {
  /** A `PATH` on which `ufw`, `firewall-cmd`, `iptables` and `ip6tables` are this host's. */
  readonly path: string;
  /** The words that run a line of shell there. */
  command(line: string): readonly [program: string, ...args: string[]];
  /** Ends all its processes. The rules stay in the network namespace. */
  stop(): Promise<void>;
}

/** For `command`. firewalld goes on in the background. */
export const startFirewalld = `
[ -e /run/dbus/pid ] || { mkdir -p /run/dbus; dbus-daemon --system >/dev/null 2>&1; }
firewalld >/dev/null 2>&1
until firewall-cmd --state; do sleep 0.2; done`;

/** Gives a network namespace a Debian 13 of its own, whose changes to files are kept in memory. */
export async function startDebian13(netns: string): Promise<Debian13Host> {
  const dir = mkdtempSync(join(tmpdir(), 'tsc-debian13-'));
  const script = `
    read -r pid _ </proc/self/stat
    mount -t tmpfs changes "$1"; cd "$1"; mkdir upper work lower root
    mount --bind "$2" lower
    mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work debian13 root
    mount -t proc proc root/proc
    exec chroot root /bin/sh -c "echo $pid; read -r end"`;
  const own = ['unshare', '--mount', '--pid', '--fork', 'sh', '-ec', script, 'sh', dir, debian13Root];
  const init = spawn('nsenter', [`--net=/run/netns/${netns}`, ...own], { stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(init, 'close');
  const [pid] = (await Promise.race([once(init.stdout, 'data'), ended])) as [unknown];
  if (!Buffer.isBuffer(pid)) throw new Error('Debian 13 did not start');
  const enter = [
    '-t',
    pid.toString().trim(),
    '-m',
    '-n',
    '-p',
    '-r',
    '-w',
    '/usr/bin/env',
    '-i',
    'PATH=/usr/sbin:/usr/bin',
  ];
  for (const name of ['ufw', 'firewall-cmd', 'iptables', 'ip6tables'])
    writeFileSync(join(dir, name), `#!/bin/sh\nexec nsenter ${enter.join(' ')} ${name} "$@"\n`, { mode: 0o755 });
  return {
    path: [dir, debian13Path()].join(delimiter),
    command: (line) => ['nsenter', ...enter, 'sh', '-ec', line],
    stop: async () => {
      init.stdin.end();
      await ended;
      rmSync(dir, { recursive: true });
    },
  };
}

/** Does nothing if it is up to date. Returns why it could not be built, if so. */
export function buildDebian13(say: (text: string) => void): string | undefined {
  if (hasDebian13()) return undefined;
  say(`building a small Debian 13 in ${folder}, which takes some minutes`);
  mkdirSync(dirname(folder), { recursive: true });
  const draft = mkdtempSync(`${folder}-`);
  try {
    // The mounts end with their namespace, so removing the draft cannot reach through one.
    const { status, stdout, stderr, error } = spawnSync('unshare', ['--mount', 'sh', '-es', join(draft, 'root')], {
      input: bootstrap,
      encoding: 'utf8',
      maxBuffer: 2 ** 26,
    });
    if (status !== 0) return error?.message ?? `${stdout.slice(-500)}${stderr.slice(-500)}`;
    writeStandIns(draft);
    if (hasDebian13()) return undefined; // another set-up was quicker
    renameSync(draft, folder);
    return undefined;
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
}

/** Exit code 101 keeps the packages' services from starting (Debian's policy-rc.d). */
const bootstrap = `
debootstrap --variant=minbase trixie "$1" </dev/null
printf '#!/bin/sh\\nexit 101\\n' >"$1/usr/sbin/policy-rc.d"
chmod +x "$1/usr/sbin/policy-rc.d"
mount -rt proc proc "$1/proc"
export PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive LC_ALL=C
chroot "$1" apt-get install -qy --no-install-recommends -o Dpkg::Options::=--force-unsafe-io ${packages} </dev/null
chroot "$1" apt-get clean
`;

function writeStandIns(draft: string): void {
  const [machine, loader] =
    process.arch === 'arm64' ? ['aarch64', 'ld-linux-aarch64.so.1'] : ['x86_64', 'ld-linux-x86-64.so.2'];
  const libraries = `$root/usr/lib/${machine}-linux-gnu`;
  mkdirSync(join(draft, 'bin'));
  for (const [name, where] of Object.entries(standIns)) {
    // The folders of iproute2's name files are compiled in. In the copy they are relative.
    const program = readFileSync(join(draft, 'root', where, name), 'latin1');
    const copy = program.replaceAll(/\/(etc|usr\/share)\/iproute2/g, '$1//iproute2');
    writeFileSync(join(draft, 'bin', `${name}.elf`), copy, { encoding: 'latin1', mode: 0o755 });
    const lines = [
      '#!/bin/sh',
      'root=${0%/*}/../root',
      ...(['ip', 'bridge', 'ss'].includes(name) ? ['cd "${IPROUTE2_ROOT:-$root}" || exit'] : []),
      ...(name === 'nft' ? [`export XTABLES_LIBDIR="${libraries}/xtables"`] : []),
      `exec "${libraries}/${loader}" --library-path "${libraries}" --argv0 ${name} "$0.elf" "$@"`,
    ];
    writeFileSync(join(draft, 'bin', name), `${lines.join('\n')}\n`, { mode: 0o755 });
  }
}
