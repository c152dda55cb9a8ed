/** The shell scripts that `install` runs on a host, and the reader of what they print. Pure. */
import { readyLine } from '../../client/ssh/login.ts';
import { shellArgument } from '../../lib/text.ts';
import { defaultDataDir } from '../../model/api-socket.ts';
import { parseForeignPorts, vxlanScript } from '../../model/networks/foreign-vxlan.ts';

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
    ownAddress: value('advertise'),
    firewall: value('firewall'),
    addresses: rows.filter(([key]) => key === 'address').map(([, address = '', name = '']) => ({ name, address })),
    tailscaleAddresses: rows.filter(([key]) => key === 'tailscale').map(([, address = '']) => address),
    foreignPorts: parseForeignPorts(output),
  };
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
export function aptScript(limitS: number): string {
  return `${patienceScript(limitS)}
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
finish_dpkg() { [ -z "$(ls "\${status%/*}/updates")" ] || dpkg --force-confold --configure --pending; }
patiently finish_dpkg
for _ in 1 2 3; do patiently apt-get -q update && break; sleep 10; done
patiently apt-get -qy -o Dpkg::Options::=--force-confold \\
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
 * Returns the script that installs the package which it reads from its input. Once the package has
 * arrived, the script goes on even if the connection is lost.
 */
export function installScript(sha256: string): string {
  const logged = `exec </dev/null >${aptLog} 2>&1\n${avoidIdleHaproxy(aptScript(lockLimitS), haproxyNote)}`;
  return `trap '' HUP
folder=$(mktemp -d /var/tmp/tscluster-install.XXXXXX) || exit
trap 'rm -rf "$folder"' EXIT
fail() { rm -rf "$folder"; echo "$1" >&2; exit 1; }
file=$folder/tscluster.deb
cat >"$file" && echo "${sha256}  $file" | sha256sum --check --status || fail 'the package did not arrive whole'
chmod -R a+rX "$folder"
flock -o -w ${lockLimitS} ${lock} sh -c ${shellArgument(logged)} sh "$file" ||
  fail "$(echo 'apt-get failed. The end of ${aptLog}:'; tail -n 15 ${aptLog} | tail -c 1500)"`;
}

export const journalScript = 'journalctl --quiet --no-pager --unit tscluster --lines 20';
