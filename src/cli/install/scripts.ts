/** The shell scripts that `install` runs on a host, and the reader of what they print. Pure. */
import { readyLine, shellWord } from '../../client/ssh-login.ts';
import { defaultDataDir } from '../../model/api-socket.ts';

export interface Facts {
  readonly hostname: string;
  /** Debian's name. Empty on a host without apt. */
  readonly arch: string;
  readonly hasSystemd: boolean;
  /** dpkg has the package, maybe only in part. */
  readonly hasPackage: boolean;
  /** The version of a package that is installed completely, or empty. */
  readonly installed: string;
  readonly hasArchive: boolean;
  readonly hasSocket: boolean;
  /** Its data directory is that of a cluster's member. */
  readonly hasIdentity: boolean;
  /** Its settings name the address to advertise. */
  readonly hasOwnAddress: boolean;
  /** The active one: `ufw`, `firewalld`, or empty. */
  readonly firewall: string;
  readonly addresses: readonly { readonly name: string; readonly address: string }[];
}

export const aptLog = '/var/log/tscluster-install.log';
const lock = '/run/tscluster-install.lock';
/** A new cloud host often runs apt by itself. */
const lockLimitS = 600;

export function asRoot(script: string): string {
  const whole = `echo ${readyLine}; export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"\n${script}`;
  return `set -- sh -c ${shellWord(whole)}
[ "$(id -u)" != 0 ] || exec "$@"
sudo -n true </dev/null 2>/dev/null && exec sudo -n "$@"
echo "$(id -un) may not use sudo without a password: allow that, or log in as another user"
exit 1`;
}

/** It changes nothing. It waits for an installation that an interrupted run has left behind. */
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
[ -e /usr/local/lib/tscluster/manifest ] && echo archive
[ -S ${shellWord(socket)} ] && echo socket
data=$(setting DATA_DIR)
[ -e "\${data:-${defaultDataDir}}/identity.json" ] && echo identity
echo "advertise $(setting ADVERTISE_ADDR)"
grep -qx ENABLED=yes /etc/ufw/ufw.conf && echo firewall ufw
systemctl is-active --quiet firewalld && echo firewall firewalld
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
    installed: value('package') === 'installed' ? value('version') : '',
    hasArchive: has('archive'),
    hasSocket: has('socket'),
    hasIdentity: has('identity'),
    hasOwnAddress: value('advertise') !== '',
    firewall: value('firewall'),
    addresses: rows.filter(([key]) => key === 'address').map(([, address = '', name = '']) => ({ name, address })),
  };
}

/**
 * One broken source fails the update, but need not fail the installation. needrestart would
 * restart services that are not ours. Builds of one version may replace each other in any order.
 */
const aptScript = `exec </dev/null >${aptLog} 2>&1
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
[ -z "$(ls /var/lib/dpkg/updates)" ] || dpkg --force-confold --configure --pending
for _ in 1 2 3; do apt-get -q update && break; sleep 10; done
apt-get -qy -o DPkg::Lock::Timeout=${lockLimitS} -o Dpkg::Options::=--force-confold \\
  --install-recommends --no-remove --allow-downgrades --reinstall install "$1"`;

/** Reads the package from its input. Once that has arrived, it goes on without the connection. */
export function installScript(sha256: string): string {
  return `trap '' HUP
folder=$(mktemp -d /var/tmp/tscluster-install.XXXXXX) || exit
trap 'rm -rf "$folder"' EXIT
fail() { rm -rf "$folder"; echo "$1" >&2; exit 1; }
file=$folder/tscluster.deb
cat >"$file" && echo "${sha256}  $file" | sha256sum --check --status || fail 'the package did not arrive whole'
chmod -R a+rX "$folder"
flock -o -w ${lockLimitS} ${lock} sh -c ${shellWord(aptScript)} sh "$file" ||
  fail "$(echo 'apt-get failed. The end of ${aptLog}:'; tail -n 15 ${aptLog} | tail -c 1500)"`;
}

export const journalScript = 'journalctl --quiet --no-pager --unit tscluster --lines 20';
