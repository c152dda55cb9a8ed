/** The hosts of a cluster as `install` meets them, in memory. For tests. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { onTestFinished } from 'vitest';
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import type { Cluster } from '../../../model/objects.ts';
import { isTooOld } from '../../../model/oldest-peer.ts';
import { sealBackup } from '../../../pki/backup.ts';
import type { Context } from '../../context.ts';
import type { Gate, Host } from '../host.ts';
import type { Goal } from '../plan.ts';
import { goBack } from '../restore.ts';
import { parseFacts } from '../scripts.ts';
import { upgradeMembers } from '../upgrade.ts';

export const managerToken = `SWMTKN-1-${'a'.repeat(50)}-${'b'.repeat(25)}`;
export const unlockKey = `SWMKEY-1-${'c'.repeat(43)}`;

interface RunOptions extends Partial<Pick<Goal, 'isDryRun' | 'restore'>> {
  readonly names?: readonly string[];
  readonly calls?: number;
  readonly answer?: string;
  /** What the user enters for a key or a token. */
  readonly line?: string;
}

interface FakePackage {
  readonly version: string;
}

type Answer = (argument: string) => unknown;

export class FakeCluster {
  readonly folder = mkdtempSync(join(tmpdir(), 'install-'));
  readonly hosts: FakeHost[];
  /** What has changed on the hosts, such as `stop m1`. */
  readonly changes: string[] = [];
  services: readonly object[] = [];
  unlockKey = '';
  /** The errors of calls, by names such as `verify m1`. */
  readonly faults = new Map<string, string>();
  output = '';
  backupCount = 0;
  /** Only daemons of this version can read the managers' state. By default all can. */
  readableBy: string | undefined;
  isRestored = false;
  /** An old and a new daemon have run at the same time. */
  wasMixed = false;
  #callsLeft = Infinity;
  #nowMs = 0;

  /** A host whose name begins with `m` is a manager. */
  constructor(version: string, names = ['m1', 'm2', 'm3', 'w1']) {
    this.hosts = names.map((name) => new FakeHost(this, name, version));
    onTestFinished(() => rmSync(this.folder, { recursive: true }));
  }

  get hasLeader(): boolean {
    const managers = this.hosts.filter(({ role }) => role === 'manager');
    return managers.filter(({ isServing }) => isServing).length > managers.length / 2;
  }

  host(name: string): FakeHost {
    const found = this.hosts.find((host) => host.name === name);
    if (found === undefined) throw new Error(`no host ${name}`);
    return found;
  }

  async writeBackup(file: string, id = 'ours'): Promise<void> {
    const cluster = { id, rootCa: { joinTokens: { manager: managerToken } }, unlockKey: this.unlockKey } as Cluster;
    writeFileSync(join(this.folder, file), await buffer(sealBackup(cluster, Readable.from([Buffer.from('state')]), 0)));
  }

  listBackups(): readonly string[] {
    return readdirSync(this.folder).sort();
  }

  /** Counts a call of the client. Once the client is killed, no call arrives. */
  call(name: string): void {
    if (--this.#callsLeft < 0) throw new Error('killed');
    if (this.faults.has(name)) throw new Error(this.faults.get(name));
  }

  /**
   * Runs the command, and returns its error or else an empty string. `calls` kills it after that
   * many calls. With `answer`, a user is at a terminal.
   */
  async install(version: string, options: RunOptions = {}): Promise<string> {
    const { names, calls = Infinity, answer, line = this.unlockKey, ...goal } = options;
    this.#callsLeft = calls;
    this.#nowMs += 1000;
    this.output = '';
    const stream = { write: (text: string) => (this.output += text), isTTY: answer !== undefined };
    const timer = (delayMs: number, run: () => void) => {
      this.#nowMs += 20 * delayMs;
      setImmediate(run);
      return () => {};
    };
    const ctx = {
      stdout: stream,
      stderr: stream,
      cwd: this.folder,
      clock: { now: () => this.#nowMs, monotonic: () => this.#nowMs, timer },
      terminal: { isTTY: stream.isTTY, read: () => [Buffer.from(answer ?? '')] },
      readLine: async () => line,
      onInterrupt: () => () => {},
    } as unknown as Context;
    const release = { version, packages: new Map([['amd64', { version }]]) };
    const hosts = (names?.map((name) => this.host(name)) ?? this.hosts) as unknown as readonly Host[];
    const whole = { release, advertise: [], network: {}, ...goal } as unknown as Goal;
    const run = goal.restore
      ? goBack(ctx, hosts, whole, goal.restore)
      : upgradeMembers(ctx, hosts, { goal: whole, given: undefined });
    return run.then(() => '', messageOf);
  }
}

class FakeHost {
  readonly name: string;
  readonly role: string;
  readonly client;
  installed: string;
  /** The version of the daemon, unless it is stopped. */
  running: string | undefined;
  /** The version that the managers have stored. */
  reported: string;
  isLocked = false;
  isDown = false;
  staged: string | undefined;
  pause: unknown;
  readonly #cluster: FakeCluster;

  constructor(cluster: FakeCluster, name: string, version: string) {
    this.#cluster = cluster;
    this.name = name;
    this.role = name.startsWith('m') ? 'manager' : 'worker';
    this.installed = this.running = this.reported = version;
    this.client = this.#createClient();
  }

  get isServing(): boolean {
    const { readableBy = this.running } = this.#cluster;
    return this.running !== undefined && !this.isLocked && (this.role === 'worker' || this.running === readableBy);
  }

  async readFacts() {
    this.#cluster.call(`facts ${this.name}`);
    const facts = parseFacts(`arch amd64\nsystemd\npackage installed\nversion ${this.installed}\nidentity`);
    const node = { nodeId: this.name, clusterId: 'ours', role: this.role };
    return { ...facts, hasSocket: this.running !== undefined, node, pause: this.pause };
  }

  async readJournal(): Promise<string> {
    return '';
  }

  async verify(): Promise<void> {
    this.#cluster.call(`verify ${this.name}`);
  }

  stage({ version }: FakePackage): Promise<void> {
    return this.#change('stage', () => (this.staged = version));
  }

  install({ version }: FakePackage): Promise<void> {
    return this.#change('install', () => {
      this.#unpack(version);
      this.boot();
    });
  }

  installStaged({ version }: FakePackage): Promise<void> {
    return this.#change('install', () => {
      if (this.staged !== version) throw new Error('the package did not arrive whole');
      this.#unpack(version);
    });
  }

  stop(pause: unknown, gate?: Gate): Promise<void> {
    return this.#change('stop', () => Object.assign(this, { pause, running: undefined }), gate);
  }

  start(gate?: Gate): Promise<void> {
    return this.#change('start', () => this.boot(), gate);
  }

  endPause(): Promise<void> {
    return this.#change('clean', () => (this.pause = this.staged = undefined));
  }

  /** Starts the daemon of the installed package. */
  boot(): void {
    const cluster = this.#cluster;
    this.running = this.installed;
    this.isLocked = this.role === 'manager' && cluster.unlockKey !== '';
    const ages = cluster.hosts.flatMap(({ running }) => (running === undefined ? [] : isTooOld(running)));
    cluster.wasMixed ||= new Set(ages).size > 1;
  }

  #unpack(version: string): void {
    if (isTooOld(this.running ?? '')) throw new Error('preinst has refused');
    this.installed = version;
  }

  async #change(verb: string, act: () => unknown, gate?: Gate): Promise<void> {
    this.#cluster.call(`${verb} ${this.name}`);
    await gate?.();
    act();
    this.#cluster.changes.push(`${verb} ${this.name}`);
  }

  #describeNode() {
    if (this.isServing) this.reported = this.running ?? '';
    const isLeader = this === this.#cluster.hosts.find((host) => host.role === 'manager' && host.isServing);
    const status = { Leader: isLeader, Reachability: this.isServing ? 'reachable' : 'unreachable' };
    return {
      ID: this.name,
      Spec: { Role: this.role },
      Status: { State: this.isDown ? 'down' : this.isServing ? 'ready' : 'disconnected' },
      Description: { Hostname: this.name, Engine: { EngineVersion: this.reported } },
      ManagerStatus: this.role === 'manager' ? status : undefined,
    };
  }

  #createClient() {
    const cluster = this.#cluster;
    const ofDaemon =
      (answer: Answer) =>
      async (argument = '') => {
        cluster.call(`ask ${this.name}`);
        if (this.running === undefined) throw new ClusterError('unavailable', 'no daemon answers');
        return answer(argument);
      };
    const ofLeader = (answer: Answer) =>
      ofDaemon((argument) => {
        if (!cluster.hasLeader || !this.isServing) throw new ClusterError('unavailable', 'the managers have no leader');
        return answer(argument);
      });
    const preview = { CreatedAt: 'yesterday', Changes: ['service web goes back'], Stopped: ['db'] };
    const describeSwarm = () => ({
      NodeID: this.isLocked ? '' : this.name,
      LocalNodeState: this.isLocked ? 'locked' : 'active',
      ControlAvailable: this.role === 'manager' && this.isServing,
    });
    return {
      ping: ofDaemon(() => {}),
      info: ofDaemon(() => ({ ServerVersion: this.running, Swarm: describeSwarm() })),
      nodes: { list: ofLeader(() => cluster.hosts.map((host) => host.#describeNode())) },
      services: { list: ofLeader(() => cluster.services.map((Spec) => ({ Spec }))) },
      swarm: {
        inspect: ofLeader(() => ({ JoinTokens: { Manager: managerToken }, Spec: { Labels: {} } })),
        previewRestore: ofDaemon(() => ({ ...preview, IsRestored: cluster.isRestored && this.isServing })),
        restoreInPlace: ofDaemon(() => {
          if (cluster.hosts.some(({ running, isLocked }) => running === undefined || isLocked))
            throw new Error('a node is away, and would lose its tasks');
          Object.assign(cluster, { isRestored: true, readableBy: undefined }).changes.push(`restore ${this.name}`);
          return { ...preview, SetAside: 'raft.old' };
        }),
        unlockKey: ofLeader(() => cluster.unlockKey),
        unlock: ofDaemon((key: string) => {
          if (key !== cluster.unlockKey) throw new ClusterError('invalid', 'invalid unlock key');
          this.isLocked = false;
        }),
        async *backup() {
          await ofLeader(() => cluster.backupCount++)();
          yield Buffer.from('{"tscluster":"backup","format":1,"clusterId":"ours","madeAt":0,"keys":[]}\n');
        },
      },
    };
  }
}
