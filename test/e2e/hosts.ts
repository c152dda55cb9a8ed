/**
 * Test hosts: network namespaces on one private bridge, all inside this machine. Each host has its
 * own daemon, data directory and containerd namespace; one private containerd serves them all. This
 * process sits on the same bridge and plays the world outside. A fence on the bridge lets the hosts
 * reach no other address. Needs root.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, openSync, readdirSync, readFileSync, rmSync, watch, writeFileSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { networkInterfaces, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { run } from '../../src/cli/run.ts';
import { realWorld } from '../../src/cli/world.ts';
import { proxyFolderName } from '../../src/worker/network/proxy/index.ts';
import { listMountsIn, mountTable } from '../../src/worker/storage/mount-table.ts';
import { memoryFolderName } from '../../src/worker/system/memory-folder.ts';
import { noteDaemonLog } from '../support/daemon-logs.ts';
import { hangLimitsMs } from '../support/time-limits.ts';
import { MachineSettings } from './machine-settings.ts';

export const projectDir = fileURLToPath(new URL('../..', import.meta.url));
/** The bundled program, which users get. The build writes it. */
export const tscluster = join(projectDir, 'dist/bundle/bin/tscluster');
/** What the program's first line passes to Node.js, for tests that start Node.js themselves. */
export const nodeFlags = ['--disable-warning=ExperimentalWarning'];
const world = realWorld();

export interface Result {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface HostsOptions {
  /** Distinguishes several sets on one machine: at most 5 letters. */
  readonly prefix: string;
  /** Third-octet network of the hosts, e.g. `10.88.0`. */
  readonly network: string;
  readonly count: number;
}

/** Runs a program to its end. Never rejects for an exit code. */
export function execute(
  program: string,
  args: readonly string[],
  options: { input?: string; env?: NodeJS.ProcessEnv; timeoutMs?: number; keepsInputOpen?: boolean } = {},
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { env: options.env ?? process.env, stdio: ['pipe', 'pipe', 'pipe'] });
    let stdout = '';
    let stderr = '';
    child.stdout.on('data', (chunk: Buffer) => (stdout += chunk.toString()));
    child.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()));
    const { timeoutMs = hangMs } = options;
    const timer = setTimeout(() => {
      stderr += `\n${[program, ...args].join(' ')}: killed, since it did not end within ${timeoutMs} ms\n`;
      child.kill('SIGKILL');
      // The program's own children may hold these open, and `close` would wait for them.
      child.stdout.destroy();
      child.stderr.destroy();
    }, timeoutMs);
    child.on('error', reject);
    child.on('close', (code) => {
      clearTimeout(timer);
      resolve({ code: code ?? 137, stdout, stderr });
    });
    child.stdin.on('error', () => {});
    child.stdin[options.keepsInputOpen ? 'write' : 'end'](options.input ?? '');
  });
}

/**
 * Runs a line of shell in a terminal. Its input stays open: at the end of that, `script` types
 * Ctrl-D, whose echo lands anywhere in the output.
 */
export function inTerminal(line: string, options: { input?: string; env?: NodeJS.ProcessEnv }): Promise<Result> {
  return execute('script', ['-qec', line, '/dev/null'], { ...options, keepsInputOpen: true });
}

export async function must(program: string, args: readonly string[], input?: string): Promise<string> {
  const result = await execute(program, args, input === undefined ? {} : { input });
  if (result.code !== 0)
    throw new Error(`${program} ${args.join(' ')}: ${result.stderr.trim() || `exit code ${result.code}`}`);
  return result.stdout;
}

/** Resolves once `path` exists. Watches its directory; the limit only bounds a failure. */
export function appearance(path: string, limitMs: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const finish = (error?: Error) => {
      watcher.close();
      clearTimeout(timer);
      if (error === undefined) resolve();
      else reject(error);
    };
    const watcher = watch(dirname(path), () => existsSync(path) && finish());
    const timer = setTimeout(() => finish(new Error(`${path} did not appear within ${limitMs} ms`)), limitMs);
    if (existsSync(path)) finish();
  });
}

/** Only guards against hangs. Benchmarks measure speed. */
export const hangMs = hangLimitsMs.step;

/** Resolves when the socket accepts connections. Its file appears slightly earlier. */
function connection(path: string): Promise<true> {
  return new Promise((resolve, reject) => {
    const socket = connect(path, () => {
      socket.destroy();
      resolve(true);
    });
    socket.on('error', reject);
  });
}

/** Tests leave the cores to the daemons during a long wait. Benchmarks measure by it, and keep asking. */
const longestBackoffMs = process.env['VITEST'] === undefined ? 0 : 250;

/**
 * Calls `probe` until it gives a value, up to 50 times a second and for at most half of the time.
 * Errors of the last try are part of the message.
 */
export async function until<T>(what: string, probe: () => Promise<T | undefined>): Promise<T> {
  const began = performance.now();
  let last: unknown;
  for (;;) {
    const asked = performance.now();
    try {
      const value = await probe();
      if (value !== undefined) return value;
    } catch (error) {
      last = error;
    }
    if (performance.now() > began + hangMs) {
      throw new Error(`${what}: not within ${hangMs} ms${last === undefined ? '' : ` (${(last as Error).message})`}`);
    }
    const backoffMs = Math.min(longestBackoffMs, (asked - began) / 10);
    await new Promise((resolve) => setTimeout(resolve, Math.max(20, backoffMs, performance.now() - asked)));
  }
}

export class Host {
  readonly index: number;
  readonly name: string;
  readonly address: string;
  readonly dir: string;
  readonly socket: string;
  readonly #hosts: Hosts;
  #daemon: ChildProcess | undefined;

  constructor(hosts: Hosts, index: number) {
    this.#hosts = hosts;
    this.index = index;
    this.name = `n${index}`;
    this.address = `${hosts.options.network}.${index}`;
    this.dir = join(hosts.dir, this.name);
    this.socket = join(this.dir, 'tscluster.sock');
  }

  get namespace(): string {
    return `${this.#hosts.options.prefix}${this.index}`;
  }

  get containerdNamespace(): string {
    return `${this.#hosts.options.prefix}-${this.name}`;
  }

  get alive(): boolean {
    return this.#daemon !== undefined && this.#daemon.exitCode === null && this.#daemon.signalCode === null;
  }

  get pid(): number | undefined {
    return this.#daemon?.pid;
  }

  /** Flags of this host's daemon. */
  get daemonFlags(): readonly string[] {
    return [
      '--data-dir',
      join(this.dir, 'data'),
      '--socket',
      this.socket,
      '--advertise-addr',
      this.address,
      '--containerd',
      this.#hosts.containerdSocket,
      '--containerd-namespace',
      this.containerdNamespace,
      '--hostname',
      this.name,
      '--cgroup-parent',
      `/${this.containerdNamespace}`,
      ...this.#hosts.mirrors.flatMap((mirror) => ['--registry-mirror', mirror]),
    ];
  }

  /** Starts the daemon and waits for its socket. */
  start(extra: readonly string[] = []): Promise<void> {
    return this.startEngine(process.execPath, [...nodeFlags, tscluster, 'daemon', ...this.daemonFlags, ...extra]);
  }

  /** Runs any program that serves the Docker Engine API at {@link socket} as this host's daemon. */
  async startEngine(program: string, args: readonly string[]): Promise<void> {
    await mkdir(this.dir, { recursive: true });
    rmSync(this.socket, { force: true });
    const log = openSync(join(this.dir, 'daemon.log'), 'a+');
    noteDaemonLog(this.namespace, log);
    const child = spawn('nsenter', [`--net=/run/netns/${this.namespace}`, program, ...args], {
      stdio: ['ignore', log, log],
      detached: true,
    });
    this.#daemon = child;
    await until(`${this.name} answers`, async () => !this.alive || connection(this.socket));
    if (!this.alive) throw new Error(`daemon of ${this.name} ended with ${child.exitCode}: ${this.logTail()}`);
  }

  /** Ends the daemon with a signal and waits until it is gone. Containers keep running. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    const child = this.#daemon;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
    const gone = new Promise((resolve) => child.once('exit', resolve));
    child.kill(signal);
    await gone;
    this.#daemon = undefined;
  }

  /**
   * What a power cut does: daemon and containers end at once, the disk stays. Start again with
   * another `--boot-id`.
   */
  async losePower(): Promise<void> {
    await this.stop('SIGKILL');
    await removeProxy(this);
    await this.#hosts.loseContainers(this.containerdNamespace);
  }

  /** Makes its network namespace, and its link to the switch. */
  async plug(): Promise<void> {
    const port = `v${this.namespace}`;
    // As with a real card, the hardware address outlasts a reboot.
    const mac = `02:00:00:00:00:${this.index.toString(16).padStart(2, '0')}`;
    const inSwitch = [
      `link add ${port} type veth peer name eth0 address ${mac} netns ${this.namespace}`,
      `link set ${port} master br0 up`,
    ];
    const inside = [
      'link set lo up',
      `addr add ${this.address}/24 dev eth0`,
      'link set eth0 up',
      `route add default via ${this.#hosts.outside}`,
    ];
    await must('ip', ['netns', 'add', this.namespace]);
    await must('ip', ['-n', `${this.#hosts.options.prefix}sw`, '-batch', '-'], inSwitch.join('\n'));
    await must('ip', ['-n', this.namespace, '-batch', '-'], inside.join('\n'));
  }

  /**
   * Like {@link losePower}, but no peer hears a connection close, and the host also loses its
   * network's state and its files in memory. Writes that were not synced still reach the disk.
   */
  async powerOff(): Promise<void> {
    await must('ip', ['-n', `${this.#hosts.options.prefix}sw`, 'link', 'delete', `v${this.namespace}`]);
    await this.stop('SIGKILL');
    // A shim need not answer once its daemon is killed. containerd ends the container of a dead one.
    const shim = ` -namespace ${this.containerdNamespace} -id `;
    await killAll((command) => command.includes(`${this.dir}/`) || command.includes(shim));
    // Not `ctr tasks ls`, which leaves out a task whose shim does not answer.
    const bundles = join(this.#hosts.dir, 'c/state/io.containerd.runtime.v2.task', this.containerdNamespace);
    const areGone = async () => !existsSync(bundles) || readdirSync(bundles).length === 0 || undefined;
    await until(`the containers of ${this.name} end`, areGone);
    await removeRemains(this);
    for (const name of readdirSync('/run/netns'))
      if (name === this.namespace || name.startsWith(`${this.containerdNamespace}-`))
        await must('ip', ['netns', 'delete', name]);
  }

  async powerOn(): Promise<void> {
    await this.plug();
    await this.start(['--boot-id', randomUUID()]);
  }

  /**
   * `tscluster ARGS` against this host's daemon. Runs in this process: starting one takes a hundred
   * times as long, and tests ask often. Interrupted when it hangs, as by Ctrl-C. `onOutput` gets
   * what the command prints while it still runs.
   */
  async cli(args: readonly string[], input = '', limitMs = hangMs, onOutput?: (text: string) => void): Promise<Result> {
    const output = { stdout: [] as Buffer[], stderr: [] as Buffer[] };
    const into = (stream: Buffer[]) => ({
      write(text: string | Uint8Array) {
        onOutput?.(Buffer.from(text).toString());
        return stream.push(Buffer.from(text));
      },
    });
    const interrupts = new Set<() => void>();
    const timer = setTimeout(() => interrupts.forEach((handle) => handle()), limitMs);
    const code = await run(args, {
      ...world,
      stdout: into(output.stdout),
      stderr: into(output.stderr),
      env: { ...process.env, TSCLUSTER_HOST: `unix://${this.socket}` },
      readStdin: async () => Buffer.from(input),
      readLine: async () => input.split('\n')[0] ?? '',
      terminal: { ...world.terminal, isTTY: false, read: () => Readable.from([Buffer.from(input)]) },
      onInterrupt(handle) {
        interrupts.add(handle);
        return () => interrupts.delete(handle);
      },
    });
    clearTimeout(timer);
    return { code, stdout: Buffer.concat(output.stdout).toString(), stderr: Buffer.concat(output.stderr).toString() };
  }

  /** Like {@link cli}, but a failure throws; gives standard output. */
  async ok(args: readonly string[], input?: string): Promise<string> {
    const result = await this.cli(args, input);
    if (result.code !== 0)
      throw new Error(`tscluster ${args.join(' ')} on ${this.name}: ${result.stderr.trim() || result.stdout.trim()}`);
    return result.stdout;
  }

  /** Any program inside this host's network namespace. */
  run(program: string, args: readonly string[], input?: string): Promise<Result> {
    const env = { ...process.env, TSCLUSTER_HOST: `unix://${this.socket}` };
    return execute('nsenter', [`--net=/run/netns/${this.namespace}`, program, ...args], {
      env,
      ...(input === undefined ? {} : { input }),
    });
  }

  logTail(lines = 20): string {
    const path = join(this.dir, 'daemon.log');
    return existsSync(path) ? readFileSync(path, 'utf8').trimEnd().split('\n').slice(-lines).join('\n') : '';
  }

  cut(): Promise<string> {
    return must('ip', [
      '-n',
      `${this.#hosts.options.prefix}sw`,
      'link',
      'set',
      `v${this.#hosts.options.prefix}${this.index}`,
      'down',
    ]);
  }

  heal(): Promise<string> {
    return must('ip', [
      '-n',
      `${this.#hosts.options.prefix}sw`,
      'link',
      'set',
      `v${this.#hosts.options.prefix}${this.index}`,
      'up',
    ]);
  }
}

export class Hosts {
  readonly options: HostsOptions;
  readonly dir: string;
  readonly containerdSocket: string;
  readonly hosts: readonly Host[];
  /** Registry mirrors that daemons started from now on use. */
  mirrors: string[] = [];
  readonly containerdPids: (number | undefined)[] = [];
  readonly #machine: MachineSettings;

  constructor(options: HostsOptions) {
    this.options = options;
    this.dir = join(tmpdir(), `tscluster-${options.prefix}`);
    this.containerdSocket = join(this.dir, 'c.sock');
    this.#machine = new MachineSettings(`/run/tscluster-${options.prefix}-settings.json`);
    this.hosts = Array.from({ length: options.count }, (_, at) => new Host(this, at + 1));
  }

  /** This process's own address on the hosts' network. */
  get outside(): string {
    return `${this.options.network}.254`;
  }

  host(index: number): Host {
    const host = this.hosts[index - 1];
    if (host === undefined) throw new Error(`no host ${index}`);
    return host;
  }

  static async up(options: HostsOptions): Promise<Hosts> {
    const hosts = new Hosts(options);
    await hosts.down(); // what a killed or a kept run left
    hosts.#refuseTakenNetwork();
    try {
      await hosts.#plug();
      await hosts.startContainerd(hosts.dir);
    } catch (error) {
      await hosts.down();
      throw error;
    }
    return hosts;
  }

  /**
   * Lets the hosts reach what this machine reaches: forwarding and masquerade, undone by {@link
   * down}. For the demo: a test may use it only in a namespace without a way out.
   */
  async openInternet(): Promise<void> {
    await this.removeFence();
    // The kernel sets the second whenever the first changes.
    this.#machine.remember('net/ipv4/ip_forward', 'net/ipv4/conf/all/accept_redirects');
    this.#machine.raise('net/ipv4/ip_forward', 1);
    const table = `tsc_${this.options.prefix}`;
    const rules = `table ip ${table} { }\ndelete table ip ${table}\ntable ip ${table} {\n  chain post {\n    type nat hook postrouting priority srcnat;\n    ip saddr ${this.options.network}.0/24 oifname != "${this.options.prefix}0" masquerade\n  }\n}\n`;
    await must('nft', ['-f', '-'], rules);
  }

  /**
   * All network namespaces share the kernel's one table of neighbours, 1024 by default: too few for
   * the containers of several hosts that all talk to each other. Undone by {@link down}.
   */
  makeRoomForNeighbours(): void {
    for (const family of ['ipv4', 'ipv6']) {
      this.#machine.raise(`net/${family}/neigh/default/gc_thresh3`, 16_384);
      this.#machine.raise(`net/${family}/neigh/default/gc_thresh2`, 8_192);
    }
  }

  /** Serves an empty OCI registry on the hosts' network; gives its URL. */
  async startRegistry(): Promise<string> {
    const addr = `${this.outside}:5000`;
    const config = join(this.dir, 'registry.yml');
    await writeFile(
      config,
      `version: 0.1\nlog: {level: error}\nstorage: {filesystem: {rootdirectory: ${join(this.dir, 'registry')}}}\nhttp: {addr: "${addr}"}\n`,
    );
    this.#start('docker-registry', ['serve', config], join(this.dir, 'registry.log'));
    await until('registry', async () => ((await fetch(`http://${addr}/v2/`)).ok ? true : undefined));
    return `http://${addr}`;
  }

  /** Stops every process, container, mount and namespace of this prefix, also of an earlier run. */
  async down(): Promise<void> {
    // Kill the daemons first, or they would restart the other processes.
    await killAll((command) => command.includes(`${this.dir}/`) && command.includes('/tscluster.sock'));
    for (const { dir, containerdNamespace } of this.hosts)
      for (const socket of [this.containerdSocket, join(dir, 'c.sock')])
        if (existsSync(socket)) await this.#removeContainers(containerdNamespace, socket);
    await killAll((command) => command.includes(`${this.dir}/`));
    this.#machine.restore();
    await execute('nft', ['delete', 'table', 'ip', `tsc_${this.options.prefix}`]);
    for (const host of this.hosts) await removeRemains(host);
    await removeNamespaces(this.options.prefix);
    await removeFolder(this.dir);
  }

  /**
   * With a second link on the hosts' network, this machine would answer them on that link, and
   * their requests would time out minutes later.
   */
  #refuseTakenNetwork(): void {
    for (const [link, addresses = []] of Object.entries(networkInterfaces()))
      if (addresses.some(({ address }) => address === this.outside))
        throw new Error(`link ${link} has ${this.outside} already: end the run that made it, or delete it`);
  }

  async #plug(): Promise<void> {
    const { prefix, network } = this.options;
    const sw = `${prefix}sw`;
    const lines = [
      `netns add ${sw}`,
      `link add p0 netns ${sw} type veth peer name ${prefix}0`,
      `addr add ${network}.254/24 dev ${prefix}0`,
      `link set ${prefix}0 up`,
    ];
    const inSwitch = ['link add br0 type bridge', 'link set br0 up', 'link set lo up', 'link set p0 master br0 up'];
    await must('ip', ['-batch', '-'], `${lines.join('\n')}\n`);
    await must('ip', ['-n', sw, '-batch', '-'], `${inSwitch.join('\n')}\n`);
    // It is in the switch, where no host's firewall can remove it. `p0` is the only way out.
    await this.#nftInSwitch(`table bridge fence {
      chain out {
        type filter hook postrouting priority 0; policy drop;
        oifname != "p0" accept
        arp daddr ip ${this.outside} accept
        ip daddr ${this.outside} accept
      }
    }`);
    for (const host of this.hosts) await host.plug();
  }

  async removeFence(): Promise<void> {
    await this.#nftInSwitch('delete table bridge fence');
  }

  #nftInSwitch(script: string): Promise<string> {
    return must('nsenter', [`--net=/run/netns/${this.options.prefix}sw`, 'nft', '-f', '-'], `${script}\n`);
  }

  /**
   * Starts a containerd with its files in `dir`, the folder of all hosts or of one; gives its
   * socket. It gets an empty network namespace: releases up to 0.5.0 can take containerd's for a
   * task's, and would then replace this machine's default route.
   */
  async startContainerd(dir: string): Promise<string> {
    mkdirSync(dir, { recursive: true, mode: 0o755 });
    const config = join(dir, 'containerd.toml');
    const socket = join(dir, 'c.sock');
    writeFileSync(
      config,
      [
        'version = 2',
        `root = "${join(dir, 'c/root')}"`,
        `state = "${join(dir, 'c/state')}"`,
        'disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.devmapper", "io.containerd.snapshotter.v1.zfs"]',
        '[grpc]',
        `address = "${socket}"`,
        '',
      ].join('\n'),
    );
    const command = ['--net', 'containerd', '--config', config];
    this.containerdPids.push(this.#start('unshare', command, join(dir, 'containerd.log')));
    await appearance(socket, 15_000);
    return socket;
  }

  #start(program: string, args: readonly string[], logPath: string): number | undefined {
    const log = openSync(logPath, 'a');
    const child = spawn(program, args, { stdio: ['ignore', log, log], detached: true });
    child.unref();
    return child.pid;
  }

  /**
   * Ends the processes of a namespace and lets containerd forget that they ran, as after a reboot.
   */
  async loseContainers(namespace: string, socket = this.containerdSocket): Promise<void> {
    const tasks = (await ctr(socket, namespace, 'tasks', 'ls', '-q')).stdout.split('\n').filter(Boolean);
    for (const task of tasks) await ctr(socket, namespace, 'tasks', 'rm', '-f', task);
  }

  async #removeContainers(namespace: string, socket: string): Promise<void> {
    await this.loseContainers(namespace, socket);
    const containers = (await ctr(socket, namespace, 'containers', 'ls', '-q')).stdout.split('\n').filter(Boolean);
    if (containers.length > 0) await ctr(socket, namespace, 'containers', 'rm', ...containers);
  }
}

/** Detaches the mounts at or below `folder` first, so that what they show is not deleted. */
async function removeFolder(folder: string): Promise<void> {
  for (const path of listMountsIn(folder, await mountTable())) await execute('umount', ['-l', path]);
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
}

function ctr(socket: string, namespace: string, ...args: string[]): Promise<Result> {
  return execute('ctr', ['--address', socket, '--namespace', namespace, ...args], { timeoutMs: 20_000 });
}

/**
 * Kills the processes whose command line (arguments joined by blanks) matches, and waits until they
 * are gone.
 */
async function killAll(matches: (command: string) => boolean): Promise<void> {
  const commandOf = (pid: string) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ');
    } catch {
      return '';
    }
  };
  const ours = readdirSync('/proc').filter(
    (pid) => /^\d+$/.test(pid) && Number(pid) !== process.pid && matches(commandOf(pid)),
  );
  for (const pid of ours) {
    try {
      process.kill(Number(pid), 'SIGKILL');
    } catch {} // ended meanwhile
  }
  await until('processes gone', async () => (ours.some((pid) => matches(commandOf(pid))) ? undefined : true));
}

async function removeProxy(host: Host): Promise<void> {
  const folder = proxyFolderName(join(host.dir, 'data/network'));
  await killAll((command) => command.includes(`/${folder}/`));
  for (const parent of ['/run', '/dev/shm']) rmSync(join(parent, folder), { recursive: true, force: true });
}

/** `wireguard-go` ends with its device. Until then it keeps the host's namespace alive. */
async function removeTunnel({ namespace }: Host): Promise<void> {
  const [name] = /\btscw[0-9a-f]{8}/.exec((await execute('ip', ['-n', namespace, '-brief', 'link'])).stdout) ?? [];
  if (name === undefined) return;
  await execute('ip', ['-n', namespace, 'link', 'delete', name]);
  await until('wireguard-go ends', async () => !existsSync(`/run/wireguard/${name}.sock`) || undefined);
}

/**
 * Removes the leftovers of killed daemons and shims: secrets in memory, leases, mounted volumes,
 * runc's state, empty cgroups.
 */
async function removeRemains(host: Host): Promise<void> {
  await removeProxy(host);
  await removeTunnel(host);
  for (const part of ['', 'leases', 'volumes']) {
    const folder = memoryFolderName(join(host.dir, 'data/worker', part));
    for (const parent of ['/run', '/dev/shm']) await removeFolder(join(parent, folder));
  }
  rmSync(`/run/containerd/runc/${host.containerdNamespace}`, { recursive: true, force: true });
  await execute('find', [
    '/sys/fs/cgroup',
    '-depth',
    '-type',
    'd',
    '-path',
    `*/${host.containerdNamespace}*`,
    '-exec',
    'rmdir',
    '{}',
    ';',
  ]);
}

/** Namespaces and link of `prefix`, also those that a killed run left behind. */
async function removeNamespaces(prefix: string): Promise<void> {
  await execute('ip', ['link', 'delete', `${prefix}0`]);
  const names = (await execute('ip', ['netns', 'list'])).stdout.split('\n').map((line) => line.split(' ')[0] ?? '');
  const ours = names.filter((name) => name === `${prefix}sw` || new RegExp(`^${prefix}(\\d+$|-n\\d+-)`).test(name));
  if (ours.length > 0)
    await execute('ip', ['-force', '-batch', '-'], {
      input: `${ours.map((name) => `netns delete ${name}`).join('\n')}\n`,
    });
}
