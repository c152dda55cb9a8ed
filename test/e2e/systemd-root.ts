/** A Debian or Ubuntu, booted by its own systemd in the network namespace of a test host. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { execute, type Host, type Result, until } from './hosts.ts';

export const env = {
  PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
  DEBIAN_FRONTEND: 'noninteractive',
};

/** These would change the kernel or the clock, which the root shares with this machine. */
export const masked =
  'systemd-sysctl systemd-binfmt systemd-modules-load systemd-timesyncd systemd-pstore getty.target timers.target';

/** A chroot would not do: `runc exec` enters mount namespaces at their real root. */
const bootScript = `mount --bind "$1" "$1"; cd "$1"
  mount -t proc proc proc
  mount --bind proc/sys proc/sys; mount --bind proc/sys/net proc/sys/net; mount -o remount,bind,ro proc/sys
  mount -t sysfs sys sys; mount -o remount,bind,ro sys; mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=755 dev dev; cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
  cat /proc/sys/kernel/random/uuid >dev/boot_id; mount --bind dev/boot_id proc/sys/kernel/random/boot_id
  pivot_root . mnt; umount -l /mnt; mount --make-rshared /
  container=tscluster exec /lib/systemd/systemd`;

export class Root {
  readonly folder: string;
  readonly #host: Host;
  readonly #cgroup: string;
  #unshare: ChildProcess | undefined;

  /** Works on a copy of `prepared`. */
  constructor(prepared: string, host: Host) {
    this.#host = host;
    this.folder = join(host.dir, 'root');
    const unified = /^\S+ (\S+) cgroup2 /m.exec(readFileSync('/proc/mounts', 'utf8'))?.[1];
    if (unified === undefined) throw new Error('systemd needs cgroup2, which this machine has not mounted');
    this.#cgroup = join(unified, host.containerdNamespace);
    mkdirSync(host.dir, { recursive: true });
    execFileSync('cp', ['-a', prepared, this.folder]);
  }

  async boot(): Promise<void> {
    const cgroup = join(this.#cgroup, String(Date.now()));
    mkdirSync(cgroup, { recursive: true });
    const enter = [
      '-ec',
      'echo $$ >"$0/cgroup.procs"; exec "$@"',
      cgroup,
      'nsenter',
      `--net=/run/netns/${this.#host.namespace}`,
    ];
    const unshare = ['unshare', '--mount', '--pid', '--uts', '--ipc', '--cgroup', '--kill-child'];
    this.#unshare = spawn('sh', [...enter, ...unshare, 'sh', '-ec', bootScript, 'boot', this.folder], {
      env,
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    this.#unshare.stderr?.pipe(process.stderr);
    await until('systemd', async () => readFileSync(`/proc/${this.#pid()}/comm`, 'utf8') === 'systemd\n' || undefined);
    await until('boot', () => this.ok('systemctl is-active basic.target'));
  }

  /** Shuts down in order or loses power. The host's network keeps only its address. */
  async halt(how: 'orderly' | 'power cut'): Promise<void> {
    if (this.#unshare === undefined || this.#unshare.exitCode !== null) return;
    const ended = once(this.#unshare, 'exit');
    this.#unshare.stderr?.unpipe().resume(); // unshare complains when its child is killed
    if (how === 'orderly') await this.run('systemctl start --no-block poweroff.target');
    else process.kill(this.#pid(), 'SIGKILL');
    await ended;
    this.#unshare = undefined;
    const links = `ip -br link | sed 's/[@ ].*//' | grep -vxE 'lo|eth0'`;
    await this.#host.run('sh', ['-c', `nft flush ruleset; conntrack -F; ${links} | xargs -rn1 ip link delete`]);
  }

  run(script: string): Promise<Result> {
    return execute('nsenter', ['--all', `--target=${this.#pid()}`, 'bash', '-ec', script], { env });
  }

  /** Returns the standard output, and throws if the script fails. */
  async ok(script: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(script);
    if (code !== 0) throw new Error(`${script}: exit code ${code}\n${stdout}${stderr}`);
    return stdout.trim();
  }

  #pid(): number {
    const parent = this.#unshare?.pid;
    const pid = Number(execFileSync('pgrep', ['-P', String(parent)]));
    if (!(pid > 1)) throw new Error('the root is not running');
    return pid;
  }
}
