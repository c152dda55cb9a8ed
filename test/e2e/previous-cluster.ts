/** A cluster of a release on real hosts, with services and load, as the upgrade tests begin with it. */
import { mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { version } from '../../src/lib/installation.ts';
import { wrapCrun } from '../fixtures/crun.ts';
import { beCalm, containers, formCluster, page, running } from './cluster.ts';
import { type Host, Hosts, type HostsOptions, nodeFlags, tscluster, until } from './hosts.ts';
import { serveLocalImages, serveWhoami } from './images.ts';
import { failuresOf, Load } from './load.ts';
import { connectPrevious, getVersion, isBefore, previousProgram } from './previous-version.ts';

interface Options extends HostsOptions {
  /** The first hosts are managers, and the next two are workers. Further ones stay empty. */
  readonly managerCount: number;
}

export class PreviousCluster {
  readonly hosts: Hosts;
  readonly managers: readonly Host[];
  readonly workers: readonly Host[];
  readonly nodes: readonly Host[];
  readonly isEncrypted: boolean;
  /** The release's own command line, on the first manager. */
  readonly previous: Pick<Host, 'cli' | 'ok'>;
  readonly #commit: string;
  readonly #program: string;
  readonly #crunFolder: string;
  readonly #loads: Load[] = [];

  private constructor(hosts: Hosts, managerCount: number, commit: string, program: string) {
    this.hosts = hosts;
    this.nodes = hosts.hosts.slice(0, managerCount + 2);
    this.managers = this.nodes.slice(0, managerCount);
    this.workers = this.nodes.slice(managerCount);
    this.isEncrypted = !isBefore(commit, '0.2.0');
    this.previous = connectPrevious(program, hosts.host(1));
    this.#commit = commit;
    this.#program = program;
    this.#crunFolder = mkdtempSync(join(hosts.dir, 'bin-'));
  }

  /** Starts it with the global service `web`, and with `db` on the first worker. It ends with the test. */
  static async start(commit: string, options: Options): Promise<PreviousCluster> {
    const hosts = await Hosts.up(options);
    onTestFinished(() => hosts.down());
    const [program] = await Promise.all([previousProgram(commit), serveLocalImages(hosts)]);
    await serveWhoami(hosts);
    const cluster = new PreviousCluster(hosts, options.managerCount, commit, program);
    await cluster.#form();
    await cluster.#startWeb();
    await cluster.#startDatabase();
    return cluster;
  }

  startPrevious(host: Host): Promise<void> {
    return this.#startDaemon(host, this.#program);
  }

  startToday(host: Host): Promise<void> {
    return this.#startDaemon(host, tscluster);
  }

  async awaitReady(host: Host, expected = version): Promise<void> {
    const line = ['node', 'ls', '--format', '{{.Hostname}} {{.Status}} {{.EngineVersion}} {{.ManagerStatus}}'];
    await until(`${host.name} is ready with ${expected}`, async () => {
      const table = await this.hosts.host(1).ok(line);
      return (table.includes(`${host.name} Ready ${expected} `) && !table.includes('Unreachable')) || undefined;
    });
  }

  /** Waits until today's daemons have replaced these hosts' DNS processes, after `upgrade` has started them. */
  async expectNewDns(hosts: readonly Host[], upgrade: () => Promise<unknown>): Promise<void> {
    const before = hosts.map((host) => readNamesFile(host, 'names.pid'));
    await upgrade();
    for (const [at, host] of hosts.entries())
      await until('a new DNS process', async () => readNamesFile(host, 'names.pid') !== before[at] || undefined);
  }

  /** Lists the containers of `web` by the ids that the API shows. */
  async listContainerIds(): Promise<readonly string[]> {
    const first = this.hosts.host(1);
    const tasks = (await running(first, 'web')).map(({ id }) => id).sort();
    const format = '{{.Status.ContainerStatus.ContainerID}}';
    return (await first.ok(['inspect', '--type', 'task', '--format', format, ...tasks])).trim().split('\n');
  }

  /** Names the requests from now on, and waits until one of each kind has an answer. */
  async beginPhase(name: string): Promise<void> {
    await Promise.all(this.#loads.map((load) => load.phase(name)));
  }

  /** Ends the load, and returns its failed requests. */
  async stopLoad(): Promise<readonly string[]> {
    return failuresOf((await Promise.all(this.#loads.map((load) => load.stop()))).flat());
  }

  /** Checks that `db` has its rows, that its volume has a home, and that a move takes the rows along. */
  async expectDatabaseMoves(): Promise<void> {
    const first = this.hosts.host(1);
    const [from, to] = this.workers.map(({ name }) => name);
    const addRow = (row: string) => first.ok(['exec', 'db.1', 'sh', '-c', `echo ${row} >>/d/rows; cat /d/rows`]);
    expect(await addRow('upgraded')).toBe('before\nupgraded\n');
    await expect
      .poll(() => first.ok(['volume', 'ls', '--format', '{{.Name}}:{{.Node}}:{{.HomeOf}}']))
      .toContain(`rows:${from}:db.1\n`);
    await first.ok(['volume', 'move', 'rows', to]);
    await expect.poll(() => running(first, 'db')).toMatchObject([{ node: to }]);
    expect(await addRow('moved')).toBe('before\nupgraded\nmoved\n');
  }

  /** Checks that no daemon has failed to read something, and that Node.js and V8 have not warned. */
  expectCleanLogs(): void {
    const text = this.nodes.map((host) => `${host.logTail(10_000)}\n${readNamesFile(host, 'names.log')}`).join('\n');
    expect(text).not.toMatch(/malformed|unreadable/);
    // Their warnings are the lines that do not begin with our time stamp.
    const foreign = text.split('\n').filter((line) => !/^(\d{4}-\d\d-\d\dT|$)/.test(line));
    const ofFirstRelease = ['Error: unrecognized flag --interrupt-budget=20000', 'Try --help for options'];
    expect(foreign.filter((line) => !ofFirstRelease.includes(line))).toEqual([]);
  }

  /** The first worker finds a crun that works, which 0.2.0 and 0.3.0 make their default. No setting names it. */
  #startDaemon(host: Host, program: string): Promise<void> {
    const env = host === this.workers[0] ? [`PATH=${this.#crunFolder}:${process.env['PATH']}`] : [];
    return host.startEngine('env', [...env, process.execPath, ...nodeFlags, program, 'daemon', ...host.daemonFlags]);
  }

  async #form(): Promise<void> {
    if (!isBefore(this.#commit, '0.2.0')) wrapCrun(this.#crunFolder);
    await Promise.all(this.nodes.map((host) => this.startPrevious(host)));
    const flags = ['--data-path', this.isEncrypted ? 'encrypted' : 'plain'];
    await formCluster(this.hosts, this.managers.length, this.nodes.length, flags);
    await this.previous.ok(beCalm);
  }

  /** The load goes to the published port of every host, and by name from a container on every host. */
  async #startWeb(): Promise<void> {
    await this.previous.ok(['network', 'create', 'shop']);
    await this.previous.ok('service create -d --name web --mode global --network shop -p 8080:80 whoami'.split(' '));
    await expect.poll(() => running(this.hosts.host(1), 'web')).toHaveLength(this.nodes.length);
    onTestFinished(async () => void (await Promise.allSettled(this.#loads.map((load) => load.stop()))));
    for (const host of this.nodes) {
      await this.awaitReady(host, getVersion(this.#commit));
      await until(`the port on ${host.name}`, () => page(host.address, 8080));
      const [pid] = (await containers(this.hosts, host)).values();
      this.#loads.push(new Load(`/proc/${pid}/ns/net`, [{ kind: 'http', name: 'web', port: 80 }]));
    }
    const lanes = this.nodes.map(({ address }) => ({ kind: 'http', host: address, port: 8080 }) as const);
    this.#loads.push(new Load(undefined, lanes));
  }

  /** Starts a task that only its volume keeps on the first worker. */
  async #startDatabase(): Promise<void> {
    const constraint = `node.hostname==${this.workers[0].name}`;
    const flags = `--stop-grace-period 0s --update-monitor 1s --constraint ${constraint} --mount source=rows,target=/d`;
    const script = '[ -e /d/rows ] || echo before >/d/rows; exec sleep 1d';
    await this.previous.ok([...`service create -q --name db ${flags} busybox sh -c`.split(' '), script]);
    await this.previous.ok(['service', 'update', '-q', '--constraint-rm', constraint, 'db']);
  }
}

function readNamesFile(host: Host, name: string): string {
  return readFileSync(join(host.dir, 'data/network/names', name), 'utf8');
}
