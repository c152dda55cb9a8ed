/**
 * Gives test hosts a real sshd and sudo, with users of their own. Scripts stand in for apt and
 * systemd: they ask this process to start the host's daemon. `debian-hosts.ts` has the real ones.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { writeFiles } from '../../scripts/package/tree.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { execute, type Host, type Hosts, hangMs, must, projectDir, type Result, tscluster, until } from './hosts.ts';

export const lacksSshd = ['sshd', 'sudo'].some((name) => findProgram(name) === undefined);
/** Of the group `tscluster` on these hosts. */
export const groupId = 4200;

/** `admin` has sudo, `member` the group, and `guest` neither. Only `plain` may forward, and has no Node.js. */
const users = ['admin', 'member', 'guest', 'plain'];

function systemFiles(host: Host, hosts: Hosts): Record<string, string> {
  const ask = (verb: string) =>
    `curl -sS --fail-with-body --unix-socket ${hosts.dir}/systemd.sock http://localhost/${verb}/${host.index}`;
  const accounts = users.map((name, at) => `${name}:*:${4201 + at}:65534::/:/bin/sh\n`).join('');
  return {
    'etc/passwd': `root:*:0:0::/:/bin/sh\nsshd:*:4199:65534::/:/bin/false\n${accounts}`,
    'etc/group': `root:x:0:\ntscluster:x:${groupId}:member,plain\n`,
    'etc/shadow': 'root:*:::::::\n',
    'etc/hosts': `127.0.0.1 localhost ${host.name}\n`,
    'etc/sudoers':
      'Defaults !fqdn, !pam_acct_mgmt, !pam_session, secure_path=/run/bin:/usr/bin\nadmin ALL=NOPASSWD:ALL\n',
    'etc/ufw/ufw.conf': 'ENABLED=yes\n',
    'etc/ssh/sshd_config': `HostKey ${hosts.dir}/key
      AuthorizedKeysFile ${hosts.dir}/key.pub
      StrictModes no
      PasswordAuthentication no
      KexAlgorithms curve25519-sha256
      Match User root
        ForceCommand echo Please login as the user admin.; exit 142
      Match User plain
        SetEnv PATH=/run/plain
      Match User *,!plain
        SetEnv PATH=/run/bin:/usr/bin
        DisableForwarding yes\n`,
    // A package of these hosts is a file with its version.
    'bin/apt-get': `#!/bin/sh
      case "$*" in *update | *--download-only*) exit; esac
      for last; do :; done
      { [ -n "$TSCLUSTER_NO_START" ] || ${ask('restart')}; } && cat $last >${host.dir}/installed`,
    // Whatever its version, it unpacks as today's program.
    'bin/dpkg-deb': `#!/bin/sh -e
      mkdir -p $3/usr/lib/tscluster
      ln -s ${process.execPath} $3/usr/lib/tscluster/node
      ln -s ${projectDir}/dist/bundle/dist $3/usr/lib/tscluster/dist`,
    'bin/dpkg': `#!/bin/sh\ncat ${host.dir}/arch`,
    'bin/dpkg-query': `#!/bin/sh\n[ -s ${host.dir}/installed ] && echo installed`,
    'bin/tscluster': `#!/bin/sh\necho tscluster version $(cat ${host.dir}/installed)`,
    'bin/systemctl': `#!/bin/sh\ncase $1 in cat) ;; restart | stop) ${ask('$1')} >&2 ;; *) false; esac`,
    'bin/journalctl': `#!/bin/sh\ntail -n 5 ${host.dir}/daemon.log`,
    'bin/node': '',
    'etc/tscluster/daemon.env': `TSCLUSTER_DATA_DIR=${host.dir}/data\n`,
    arch: 'amd64\n',
  };
}

const boot = `for folder in /run /var/log /var/lib; do mount -t tmpfs -o mode=755 none $folder; done
mkdir -p /run/sshd /run/systemd/system /run/plain
ln -s /bin/sh /bin/cat /run/plain
cp -a /etc "$1/bin" /run
cp -r --remove-destination "$1/etc" /run
mount --bind /run/etc /etc
mount --bind "$3" /run/bin/node
hostname "$2"
exec "$(readlink -f "$(command -v sshd)")" -D -E "$1/sshd.log"`;

export class SshHosts {
  /** What the package and `systemctl restart` do. An error fails them. */
  restart = (host: Host): Promise<void> => host.stop().then(() => host.start());
  readonly #hosts: Hosts;
  readonly #systemd = createServer(({ url }, response) => {
    const [, verb, index] = url.split('/');
    const host = this.#hosts.host(Number(index));
    (verb === 'stop' ? host.stop() : this.restart(host)).then(
      () => response.end(),
      (error) => response.writeHead(500).end(error.message),
    );
  });

  constructor(hosts: Hosts) {
    this.#hosts = hosts;
  }

  /** `Hosts.down` ends the servers. */
  async start(hosts = this.#hosts.hosts): Promise<void> {
    await this.prepareClient();
    await once(this.#systemd.listen(join(this.#hosts.dir, 'systemd.sock')).unref(), 'listening');
    for (const host of hosts) await this.serve(host);
  }

  /** Makes the user's `ssh`, and the file `key`, which is both the user's key and that of each host. */
  async prepareClient(): Promise<void> {
    const { dir } = this.#hosts;
    await must('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(dir, 'key')]);
    writeFiles(dir, {
      'bin/ssh': `#!/bin/sh\nexec ${findProgram('ssh')} -F ${dir}/ssh_config "$@"`,
      known_hosts: `* ${readFileSync(join(dir, 'key.pub'), 'utf8')}`,
    });
    this.configure('');
  }

  /** Starts the host's sshd, also after a power cut. */
  async serve(host: Host): Promise<void> {
    const { dir } = this.#hosts;
    writeFiles(host.dir, systemFiles(host, this.#hosts));
    const own = ['unshare', '--mount', '--uts', 'sh', '-ec', boot, 'sh', host.dir, host.name, process.execPath];
    spawn('nsenter', [`--net=/run/netns/${host.namespace}`, ...own], { stdio: ['ignore', 'ignore', 'inherit'] });
    await until('sshd answers', () => must(join(dir, 'bin/ssh'), [`admin@${host.name}`, 'true']));
  }

  /** Puts these lines at the top of the user's configuration of ssh. */
  configure(lines: string): void {
    const { dir, hosts } = this.#hosts;
    const common = `BatchMode yes\nIdentitiesOnly yes\nIdentityFile ${dir}/key\nUserKnownHostsFile ${dir}/known_hosts`;
    const names = hosts.map(({ name, address }) => `Host ${name}\nHostName ${address}\n`);
    writeFiles(dir, { ssh_config: [lines, common, ...names].join('\n') });
  }

  url(host: Host, user = 'admin'): string {
    return `ssh://${user}@${host.name}${host.socket}`;
  }

  /** A line of the user's shell, in the hosts' folder. */
  run(line: string, input = '', timeoutMs = hangMs): Promise<Result> {
    const { dir } = this.#hosts;
    const env = { PATH: `${dir}/bin:${process.env['PATH']}`, HOME: dir, NODE_COMPILE_CACHE: join(dir, 'cache') };
    const script = `tscluster() { exec "${process.execPath}" "${tscluster}" "$@"; }; cd; ${line}`;
    return execute('sh', ['-c', script], { env, input, timeoutMs });
  }
}
