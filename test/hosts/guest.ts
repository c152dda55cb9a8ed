/** A Debian machine with 1 GB of memory, under qemu. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, existsSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { appearance, execute, type Host, must, type Result } from '../e2e/hosts.ts';
import type { Commit } from '../e2e/previous-version.ts';
import { cached, type Debian, debName, rootDirOf, runDir, suites } from './files.ts';
import { lab, macOf, outside, registry } from './lab.ts';

/** Only ends what hangs. An emulated CPU is at least ten times slower than a real one. */
const hangMs = 1_200_000;

const qemu = 'qemu-system-x86_64';

/** Asks qemu, since `/dev/kvm` can exist and not work. */
function canUseKvm(): boolean {
  if (process.env['KVM'] === '0') return false;
  const args = ['-accel', 'kvm', '-S', '-nodefaults', '-display', 'none', '-monitor', 'stdio'];
  return spawnSync(qemu, args, { input: 'quit\n', timeout: 60_000, killSignal: 'SIGKILL' }).status === 0;
}
const hasKvm = canUseKvm();

/** `run` starts again with `KVM=0` if it finds `kvm-failed` without `booted`. */
const marks = { booted: join(runDir, 'booted'), kvmFailed: join(runDir, 'kvm-failed') };
/** A guest that KVM cannot run may also stand still, and qemu then does not end. */
const firstKvmBootMs = 120_000;

/**
 * The guests' clocks run slower by this factor. At full speed the heartbeats and health checks of
 * three emulated managers fill two cores, and their leader keeps changing.
 */
const slowdown = hasKvm ? 1 : 3;
const slowClock = hasKvm ? [] : ['LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1', `FAKETIME=+0 x${1 / slowdown}`];
const loadedAt = Date.now();
/** What the guests' clocks show. */
const guestNow = () => loadedAt + (Date.now() - loadedAt) / slowdown;

const debFile = `./${debName('amd64')}`;
const election =
  /does not have a leader|not heard from a leader|not the leader|the connection to the node broke|node \S+ does not answer/;
const drives = ['disk', 'swap'];
const firewalls = { ufw: 'ufw allow 22/tcp; ufw --force enable', firewalld: 'systemctl enable --now firewalld' };
export type Firewall = keyof typeof firewalls;
/** What a new guest has: nothing, the packages that tscluster needs, or also a release of it. */
export type Content = 'bare' | 'dependencies' | Commit;
/** The one setting that the guide does not have: Docker Hub is out of reach. */
const useMirror = `printf '[Service]\\nEnvironment=TSCLUSTER_REGISTRY_MIRRORS=${registry}\\n' |
  install -D -m 644 /dev/stdin /etc/systemd/system/tscluster.service.d/mirror.conf`;

/** Ends every wait, since none can succeed without that guest. */
let panic: Error | undefined;

/** Repeats `probe` until it does not throw. It leaves the guests most of the time for their work. */
export async function eventually<T>(probe: () => Promise<T>): Promise<T> {
  const end = performance.now() + hangMs;
  for (;;) {
    if (panic !== undefined) throw panic;
    const began = performance.now();
    try {
      return await probe();
    } catch (error) {
      if (performance.now() > end) throw error;
    }
    await sleep(Math.min(10_000, 1000 + 4 * (performance.now() - began)));
  }
}

export class Guest {
  readonly name: string;
  readonly address: string;
  readonly debian: Debian;
  readonly #rootDir: string;
  readonly #host: Host;
  readonly #logs: string;
  #qemu: ChildProcess | undefined;
  #connection: ChildProcess | undefined;

  constructor(index: number, debian: Debian = 13) {
    this.debian = debian;
    this.#rootDir = rootDirOf(suites[debian]);
    this.#host = lab.host(index);
    this.name = `host${index}`;
    this.address = this.#host.address;
    this.#logs = join(runDir, this.name);
  }

  get isOn(): boolean {
    return this.#qemu?.exitCode === null && this.#qemu.signalCode === null;
  }

  /**
   * A new machine whose firewall is enabled, and opened by these commands. A boot takes a minute or
   * two, so it wakes from a snapshot of the first one.
   */
  async create(firewall: Firewall, opening: readonly string[], content: Content): Promise<void> {
    const snapshot = join(this.#rootDir, `${this.name}-${firewall}-${content}`);
    const disk = join(this.#rootDir, content === 'bare' ? 'bare' : 'disk');
    const release = ['bare', 'dependencies'].includes(content)
      ? []
      : [`curl -fsS -o old.deb http://${outside.name}/${content}`, 'apt-get install ./old.deb'];
    const script = [firewalls[firewall], ...opening, useMirror, ...release].join('\n');
    const inputs = [await must(qemu, ['--version']), ...slowClock, ...this.#qemuArgs(), script];
    mkdirSync(this.#host.dir);
    await cached(snapshot, inputs, async () => {
      await must('qemu-img', ['create', '-f', 'qcow2', '-F', 'raw', '-b', disk, this.#file('disk')]);
      await must('qemu-img', ['create', '-f', 'qcow2', this.#file('swap'), '256M']);
      await this.powerOn();
      await this.sh(script);
      await end(this.#connection);
      this.#qemu?.stdin?.write('stop\nsavevm booted\nquit\n');
      await this.#off();
      await must('cp', [...drives.map((name) => this.#file(name)), snapshot]);
    });
    await must('cp', [...drives.map((name) => join(snapshot, name)), this.#host.dir]);
    await this.powerOn(['-loadvm', 'booted']);
  }

  /** Confines `wg` as Ubuntu does, also after a reboot. */
  async confineWg(): Promise<void> {
    const profile = readFileSync(new URL('wg.profile', import.meta.url), 'utf8');
    await this.sh('cat >/etc/apparmor.d/wg; apparmor_parser -rW /etc/apparmor.d/wg', profile);
  }

  /** Puts today's package into root's home. */
  async copyPackage(): Promise<void> {
    await this.sh(`curl -fsS -o ${debFile} http://${outside.name}/amd64`);
  }

  /** Installs the package in root's home over the installed one. */
  async reinstall(): Promise<void> {
    this.#stdout('apt-get install', await this.tryToReinstall());
  }

  /** Like {@link reinstall}, but a failure is a result. */
  tryToReinstall(): Promise<Result> {
    return this.run(`apt-get install --yes --reinstall ${debFile}`);
  }

  async powerOn(qemuArgs: readonly string[] = []): Promise<void> {
    if (hasKvm && !existsSync(marks.booted)) await this.#tryKvm(qemuArgs);
    else await this.#boot(qemuArgs);
    writeFileSync(marks.booted, '');
  }

  /** Boots under a KVM that has not yet run a guest. A failure ends all later boots of this run. */
  async #tryKvm(qemuArgs: readonly string[]): Promise<void> {
    if (existsSync(marks.kvmFailed)) throw new Error('qemu has failed under KVM');
    const limit = setTimeout(() => this.#qemu?.kill('SIGKILL'), firstKvmBootMs);
    try {
      await this.#boot(qemuArgs);
    } catch (error) {
      appendFileSync(marks.kvmFailed, readFileSync(`${this.#logs}.console.log`));
      throw error;
    } finally {
      clearTimeout(limit);
    }
  }

  async #boot(qemuArgs: readonly string[]): Promise<void> {
    const rtc = ['-rtc', `base=${new Date(guestNow()).toISOString().slice(0, 19)}`];
    this.#qemu = this.#start('env', [...slowClock, qemu, ...this.#qemuArgs(), ...rtc, ...qemuArgs]);
    this.#qemu.once('exit', () => this.#notePanic());
    await eventually(async () => {
      if (this.isOn) await must('ssh', ['-o', 'ConnectTimeout=60', ...this.#sshArgs(), 'true']);
    });
    if (!this.isOn) throw new Error(`qemu ended: see ${this.#logs}.console.log`);
    // All commands share one connection. It also brings the API here, where the CLI is quick.
    const forward = ['-o', 'StreamLocalBindUnlink=yes', '-L', `${this.#host.socket}:/run/tscluster/tscluster.sock`];
    this.#connection = this.#start('ssh', ['-M', '-N', ...forward, ...this.#sshArgs()]);
    await appearance(this.#file('ssh'), hangMs);
    await this.run('systemctl is-system-running --wait');
    await this.sh(`date --set @${guestNow() / 1000}`);
  }

  async cutPower(): Promise<void> {
    await Promise.all([this.#qemu, this.#connection].map((child) => end(child)));
    rmSync(this.#file('ssh'), { force: true });
  }

  /** Resolves when the machine has shut down. It stays off until {@link powerOn}. */
  async shutDown(command: 'reboot' | 'poweroff'): Promise<void> {
    await this.sh(`systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl ${command}`);
    await this.#off();
  }

  /** Saves the journal and removes the machine. */
  async destroy(): Promise<void> {
    if (this.isOn) {
      const { stdout } = await execute('ssh', [...this.#sshArgs(), 'journalctl -o short-precise']);
      writeFileSync(`${this.#logs}.journal.log`, stdout);
    }
    await this.cutPower();
    rmSync(this.#host.dir, { recursive: true, force: true });
  }

  /** Runs a script in root's shell. */
  run(script: string, input = ''): Promise<Result> {
    const args = [...this.#sshArgs(), `set -eo pipefail; ${script}`];
    return this.#logged(script, execute('ssh', args, { input, timeoutMs: hangMs }));
  }

  /** Like {@link run}, but a failure throws; gives standard output. */
  async sh(script: string, input?: string): Promise<string> {
    return this.#stdout(script, await this.run(script, input));
  }

  /**
   * `tscluster ARGS`, run in this process against the guest's daemon. An emulated leader can be late
   * with its heartbeat, so a command that meets an election is repeated.
   */
  cli(args: readonly string[], input?: string): Promise<Result> {
    return eventually(async () => {
      const result = await this.#logged(`tscluster ${args.join(' ')}`, this.#host.cli(args, input, hangMs));
      if (result.code !== 0 && election.test(result.stderr)) throw new Error(result.stderr);
      return result;
    });
  }

  /** Like {@link cli}, but a failure throws; gives standard output. */
  async ok(args: readonly string[], input?: string): Promise<string> {
    return this.#stdout(`tscluster ${args.join(' ')}`, await this.cli(args, input));
  }

  #notePanic(): void {
    const log = `${this.#logs}.console.log`;
    if (!readFileSync(log, 'utf8').slice(-10_000).includes('Kernel panic')) return;
    panic = new Error(`the kernel of ${this.name} has crashed: see ${log}`);
    this.#connection?.kill('SIGKILL');
  }

  async #off(): Promise<void> {
    await eventually(async () => expect(this.isOn, `${this.name} is on`).toBe(false));
    await this.cutPower();
  }

  #stdout(command: string, { code, stdout, stderr }: Result): string {
    if (code !== 0) throw new Error(`${this.name}# ${command}\n${stdout}${stderr}exit code ${code}`);
    return stdout;
  }

  async #logged(command: string, running: Promise<Result>): Promise<Result> {
    const time = () => new Date().toISOString().slice(11, 19);
    const began = time();
    const result = await running;
    const text = `${began} # ${command}\n${result.stdout}${result.stderr}\n${time()} exit code ${result.code}\n`;
    appendFileSync(`${this.#logs}.commands.log`, text);
    return result;
  }

  #file(name: string): string {
    return join(this.#host.dir, name);
  }

  #start(program: string, args: readonly string[]): ChildProcess {
    const log = openSync(`${this.#logs}.console.log`, 'a');
    return spawn(program, args, { stdio: ['pipe', 'ignore', log] });
  }

  #qemuArgs(): readonly string[] {
    const { index } = this.#host;
    const kernelArgs = [
      `root=/dev/vda rw console=ttyS0 quiet panic=-1 systemd.firstboot=no systemd.hostname=${this.name}`,
      // Under qemu 7.2, Debian 13's allocator has crashed at `cmpxchg16b`. HAProxy needs it in the CPU.
      'clearcpuid=cx16',
      // For speed.
      'mitigations=off nokaslr norandmaps tsc=reliable cryptomgr.notests init_on_alloc=0 systemd.ssh_auto=no',
    ];
    return [
      ...(hasKvm ? ['-accel', 'kvm', '-cpu', 'host'] : ['-accel', 'tcg', '-cpu', 'Nehalem']),
      ...['-m', '1024', '-nodefaults', '-display', 'none', '-no-reboot'],
      ...[
        '-kernel',
        join(this.#rootDir, 'kernel'),
        '-initrd',
        join(this.#rootDir, 'initrd'),
        '-append',
        kernelArgs.join(' '),
      ],
      ...drives.flatMap((name) => ['-drive', `file=${this.#file(name)},if=virtio`]),
      ...['-netdev', `tap,id=lan,ifname=tap${index},script=no,downscript=no`],
      ...['-device', `virtio-net-pci,netdev=lan,mac=${macOf(index)},romfile=`],
      ...['-device', 'virtio-rng-pci', '-monitor', 'stdio'],
      ...['-chardev', 'file,id=log,path=/dev/stderr,append=on', '-serial', 'chardev:log'],
    ];
  }

  #sshArgs(): readonly string[] {
    const options = ['BatchMode=yes', 'IdentitiesOnly=yes', 'StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null'];
    return [
      ...['-F', '/dev/null', '-i', join(this.#rootDir, 'key'), '-S', this.#file('ssh')],
      ...[...options, 'LogLevel=ERROR'].flatMap((option) => ['-o', option]),
      `root@${this.address}`,
    ];
  }
}

async function end(child: ChildProcess | undefined): Promise<void> {
  if (child?.kill('SIGKILL') === true) await once(child, 'exit');
}
