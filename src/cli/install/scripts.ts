/** The shell scripts that `install` runs on a host, and the reader of what they print. Pure. */
import { X509Certificate } from 'node:crypto';
import { readyLine } from '../../client/ssh/login.ts';
import { shellArgument } from '../../lib/text.ts';
import { defaultDataDir } from '../../model/api-socket.ts';
import { parseForeignPorts, vxlanScript } from '../../model/networks/foreign-vxlan.ts';
import { type Subject, subjectOf } from '../../pki/certificate.ts';

/**
 * What `install` leaves on a host whose daemon it stops, until it has started all daemons again.
 */
export interface Pause {
  /** The path of the backup file on the user's machine. */
  readonly backup: string;
  /** The names of the hosts that restart together, by the ids of their nodes. */
  readonly hosts: Readonly<Record<string, string>>;
}

export interface Facts {
  readonly hostname: string;
  /** Debian's name of the architecture. Empty on a host without apt. */
  readonly arch: string;
  readonly hasSystemd: boolean;
  /** dpkg has the package, maybe only in part. */
  readonly hasPackage: boolean;
  /** The version of a package that is installed completely, or empty. */
  readonly installed: string;
  readonly hasArchive: boolean;
  readonly hasSocket: boolean;
  /** The host's data directory is that of a cluster's member. */
  readonly hasIdentity: boolean;
  /** The node that the host's certificate names, which a stopped daemon cannot say. */
  readonly node: Subject | undefined;
  readonly pause: Pause | undefined;
  /** The address that the host's settings say to advertise, or empty. */
  readonly ownAddress: string;
  /** The active firewall: `ufw`, `firewalld`, or empty. */
  readonly firewall: string;
  readonly addresses: readonly { readonly name: string; readonly address: string }[];
  /** The host's addresses that `tailscale ip` prints. */
  readonly tailscaleAddresses: readonly string[];
  /** The UDP ports of other programs. Empty for a member. */
  readonly foreignPorts: readonly number[];
}

export const aptLog = '/var/log/tscluster-install.log';
const lock = '/run/tscluster-install.lock';
/**
 * A file that exists from before apt installs HAProxy's service until that service is turned off.
 * The file survives a power cut.
 */
const haproxyNote = '/var/lib/tscluster-install.haproxy';
/** Holds the package and the {@link Pause} of a restart of all daemons. It survives a power cut. */
const pauseFolder = '/var/lib/tscluster-install';
const stagedFile = `${pauseFolder}/tscluster.deb`;
/** How long to wait for a lock. A new cloud host often runs apt by itself. */
const lockLimitS = 600;

export function asRoot(script: string): string {
  const whole = `echo ${readyLine}; export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"\n${script}`;
  return `set -- sh -c ${shellArgument(whole)}
[ "$(id -u)" != 0 ] || exec "$@"
sudo -n true </dev/null 2>/dev/null && exec sudo -n "$@"
echo "$(id -un) may not use sudo without a password: allow that, or log in as another user"
exit 1`;
}

/**
 * Returns the script that prints a host's facts, and changes nothing. The script first waits for an
 * installation that an interrupted run has left behind.
 */
export function factsScript(socket: string): string {
  return `[ ! -e ${lock} ] || flock -w ${lockLimitS} ${lock} true
exec 2>/dev/null
setting() { sed -n "s/^ *TSCLUSTER_$1=//p" /etc/tscluster/daemon.env | tail -n 1 | tr -d "\\"'\\r"; }
name=$(setting HOSTNAME)
echo "hostname \${name:-$(uname -n)}"
command -v apt-get >/dev/null && echo "arch $(dpkg --print-architecture)"
[ -d /run/systemd/system ] && echo systemd
echo "package $(dpkg-query -W -f '\${db:Status-Status}' tscluster)"
echo "version $(tscluster --version | cut -d ' ' -f 3)"
[ -e ${haproxyNote} ] && echo unfinished
[ -e /usr/local/lib/tscluster/manifest ] && echo archive
[ -S ${shellArgument(socket)} ] && echo socket
data=$(setting DATA_DIR) prefix=$(setting CONTAINERD_NAMESPACE)
: "\${data:=${defaultDataDir}}" "\${prefix:=tscluster}"
if [ -e "$data/identity.json" ]; then echo identity; else ${vxlanScript}; fi
echo "certificate $(grep -o '"certPem": *"[^"]*' "$data/identity.json" | cut -d '"' -f 4 | base64 -w 0)"
echo "pause $(cat ${pauseFolder}/pause)"
echo "advertise $(setting ADVERTISE_ADDR)"
grep -qx ENABLED=yes /etc/ufw/ufw.conf && echo firewall ufw
systemctl is-active --quiet firewalld && echo firewall firewalld
for address in $(timeout 10 tailscale ip); do echo "tailscale $address"; done
if command -v ip >/dev/null; then
  ip -o address show up scope global | while read -r _ name _ cidr _; do echo "address \${cidr%/*} $name"; done
else
  for address in $(hostname -I); do echo "address $address"; done
fi`;
}

export function parseFacts(output: string): Facts {
  const rows = output.split('\n').map((line) => line.split(' '));
  const has = (key: string) => rows.some(([first]) => first === key);
  const value = (key: string) => rows.find(([first]) => first === key)?.[1] ?? '';
  return {
    hostname: value('hostname'),
    arch: value('arch'),
    hasSystemd: has('systemd'),
    hasPackage: !['', 'not-installed', 'config-files'].includes(value('package')),
    installed: value('package') === 'installed' && !has('unfinished') ? value('version') : '',
    hasArchive: has('archive'),
    hasSocket: has('socket'),
    hasIdentity: has('identity'),
    node: parseNode(value('certificate')),
    pause: parsePause(value('pause')),
    ownAddress: value('advertise'),
    firewall: value('firewall'),
    addresses: rows.filter(([key]) => key === 'address').map(([, address = '', name = '']) => ({ name, address })),
    tailscaleAddresses: rows.filter(([key]) => key === 'tailscale').map(([, address = '']) => address),
    foreignPorts: parseForeignPorts(output),
  };
}

function parseNode(encoded: string): Subject | undefined {
  try {
    return subjectOf(new X509Certificate(Buffer.from(encoded, 'base64').toString().replaceAll('\\n', '\n')));
  } catch {
    return undefined;
  }
}

function parsePause(encoded: string): Pause | undefined {
  try {
    const { backup, hosts } = JSON.parse(Buffer.from(encoded, 'base64').toString()) as Partial<Pause>;
    return typeof backup === 'string' && hosts instanceof Object ? { backup, hosts } : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Returns the shell function `patiently COMMAND`. It runs the command when no other program holds a
 * lock of apt or dpkg, and again if the command has lost the race for a lock. apt itself can wait
 * only for dpkg's lock, and has no exit code for a held lock.
 */
function patienceScript(limitS: number): string {
  return `eval "$(apt-config shell lists Dir::State::lists/d archives Dir::Cache::archives/d status Dir::State::status/f)"
is_locked() {
  for pid in $(sed -n 's/^[0-9]*: POSIX  *[A-Z]*  *WRITE  *\\([0-9]*\\) .*/\\1/p' /proc/locks); do
    for fd in /proc/$pid/fd/*; do
      for held in "\${lists}lock" "\${archives}lock" "\${status%/*}/lock" "\${status%/*}/lock-frontend"; do
        [ "$fd" -ef "$held" ] && return
      done
    done
  done
  false
}
left=${limitS}
patiently() {
  while :; do
    is_locked || { "$@" && return; is_locked || return 1; }
    echo "Waiting for process $pid, which holds $held"
    while :; do
      [ $((left -= 1)) -ge 0 ] || { echo "Gave up after ${limitS} s: let process $pid finish, or end it"; exit 1; }
      sleep 1
      is_locked || break
    done
  done
}`;
}

/**
 * Returns the script that installs the file `$1`. One broken source fails `apt-get update`, but
 * need not fail the installation. needrestart is suspended, because it would restart services that
 * are not ours. Downgrades are allowed, because builds of one version may replace each other in any
 * order.
 */
export function aptScript(limitS: number, flags = ''): string {
  return `${patienceScript(limitS)}
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
finish_dpkg() { [ -z "$(ls "\${status%/*}/updates")" ] || dpkg --force-confold --configure --pending; }
patiently finish_dpkg
for _ in 1 2 3; do patiently apt-get -q update && break; sleep 10; done
patiently apt-get -qy -o Dpkg::Options::=--force-confold ${flags} \\
  --install-recommends --no-remove --allow-downgrades --reinstall install "$1"`;
}

/**
 * Returns a script that runs `installation`, and turns off the HAProxy service that it brings,
 * since the daemon starts its own HAProxy. The service stays on if the user has asked for that
 * package or configured it, as may happen after a run that broke off.
 */
export function avoidIdleHaproxy(installation: string, note: string): string {
  return `systemctl cat haproxy.service >/dev/null 2>&1 || touch ${note}
(${installation}) || exit
[ -e ${note} ] || exit 0
if [ -n "$(apt-mark showauto haproxy)" ] && ! dpkg --verify haproxy | grep -q ' /etc/'; then
  systemctl disable --now haproxy.service
fi
rm ${note}`;
}

/**
 * Makes a folder that goes when the script ends. It is not in /var/tmp, where hardened hosts run no
 * program. From here on, the script goes on even if the connection is lost.
 */
const temporaryFolder = `trap '' HUP
folder=$(mktemp -d ${pauseFolder}.XXXXXX) || exit
trap 'rm -rf "$folder"' EXIT
fail() { rm -rf "$folder"; echo "$1" >&2; exit 1; }
file=$folder/tscluster.deb`;

/** Returns the lines that write the output of `source` to `$file`, and verify it. */
function receivePackage(sha256: string, source = 'cat'): string {
  return `${source} >"$file" && echo "${sha256}  $file" | sha256sum --check --status ||
  fail 'the package did not arrive whole: check the connection, and the free space in /var/lib'`;
}

/** Returns the lines that run `script` on the package in `$file`, with the lock and the log. */
function runApt(script: string): string {
  return `chmod -R a+rX "$folder"
flock -o -w ${lockLimitS} ${lock} sh -c ${shellArgument(`exec </dev/null >${aptLog} 2>&1\n${script}`)} sh "$file" ||
  fail "$(echo 'apt-get failed. The end of ${aptLog}:'; tail -n 15 ${aptLog} | tail -c 1500)"`;
}

const installation = runApt(avoidIdleHaproxy(aptScript(lockLimitS), haproxyNote));

/** Returns the script that installs the package which it reads from its input. */
export function installScript(sha256: string): string {
  return `${temporaryFolder}\n${receivePackage(sha256)}\n${installation}`;
}

/**
 * Returns the script that keeps the package from its input for `installStagedScript`. It has apt
 * download what the package needs, so that a mirror's failure shows while the daemons still run.
 */
export function stageScript(sha256: string): string {
  return `${temporaryFolder}
${receivePackage(sha256)}
${runApt(aptScript(lockLimitS, '--download-only'))}
mkdir -p ${pauseFolder} && mv "$file" ${stagedFile}`;
}

/** Returns the script that installs the package of `stageScript`, and starts no daemon. */
export function installStagedScript(sha256: string): string {
  return `${temporaryFolder}
${receivePackage(sha256, `cat ${stagedFile}`)}
export TSCLUSTER_NO_START=1
${installation}`;
}

/**
 * Returns the script in which the package's program verifies a backup, without being installed. Its
 * input is a line with the secret, the backup, and the package. Hosts of 0.8.0 may lack libatomic1.
 */
export function verifyScript(sha256: string, backupBytes: number): string {
  return `${temporaryFolder}
read -r secret && cat >"$folder/input" && head -c ${backupBytes} "$folder/input" >"$folder/backup"
${receivePackage(sha256, `tail -c +${backupBytes + 1} "$folder/input"`)}
cd "$folder" && dpkg-deb -x "$file" . || fail 'the package cannot be unpacked: check the free space in /var/lib'
lib=usr/lib/tscluster
if ! $lib/node --version >/dev/null 2>&1; then
  { apt-get -qq download libatomic1 && dpkg-deb -x libatomic1_*.deb .; } >/dev/null 2>&1
  LD_LIBRARY_PATH=$(dirname "$folder"/usr/lib/*/libatomic.so.1); export LD_LIBRARY_PATH
  said=$($lib/node --version 2>&1) || fail "$said: run \\"apt-get update && apt-get install libatomic1\\" there"
fi
export TMPDIR="$folder" NODE_DISABLE_COMPILE_CACHE=1
said=$(echo "$secret" | $lib/node --no-warnings -- $lib/dist/cli/main.js -H "unix://$folder/none" backup verify backup 2>&1) ||
  fail "$(printf '%s\\n' "$said" | tail -c 1500)"`;
}

/**
 * Returns a script that runs `command` when a line arrives, even if the connection is lost then.
 * The lock makes the next run wait for it.
 */
function onSignal(command: string): string {
  return `trap '' HUP\nread -r _ && flock -o -w ${lockLimitS} ${lock} sh -c ${shellArgument(command)}`;
}

/** Returns the script that records the pause, and then stops the daemon. */
export function stopScript(pause: Pause): string {
  const encoded = Buffer.from(JSON.stringify(pause)).toString('base64');
  const [file, draft] = [`${pauseFolder}/pause`, `${pauseFolder}/pause.new`];
  return onSignal(`mkdir -p ${pauseFolder} && echo ${encoded} >${draft} && sync ${draft} &&
mv ${draft} ${file} && sync ${pauseFolder} && systemctl stop tscluster`);
}

/**
 * Not `start`: a host that has rebooted during the pause runs a daemon of before the installation.
 */
export const startScript = onSignal('systemctl restart tscluster');
export const endPauseScript = `rm -rf ${pauseFolder}`;
export const journalScript = 'journalctl --quiet --no-pager --unit tscluster --lines 20';
