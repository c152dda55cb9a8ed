/**
 * `stacks/postgres` as its page sets it up: a laptop that knows all managers, and an application of
 * another stack, to which a client writes through the floating address. Workers on every host
 * use the database directly.
 */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, expect } from 'vitest';
import { parse, stringify } from 'yaml';
import { writeFiles } from '../../scripts/package/tree.ts';
import { running } from '../e2e/cluster.ts';
import { blocksIn } from '../e2e/guide.ts';
import { type Host, hangMs, projectDir, until } from '../e2e/hosts.ts';
import { forgetHolder, listHolders, startKeepalived } from '../e2e/keepalived.ts';
import { SshHosts } from '../e2e/ssh-hosts.ts';
import { commandsOf, missingLines } from '../support/markdown.ts';
import { audit, type Entry, Ledger } from './ledger.ts';
import { Site, type SiteOptions } from './site.ts';
import { folderOf, readStack, type StackName } from './stacks.ts';
import { Workers } from './workers.ts';

const page = 'stacks/postgres/README.md';

interface Member {
  readonly name: string;
  readonly role: string;
  readonly state: string;
  readonly timeline: number;
}

export class PostgresSite {
  site: Site;
  ledger: Ledger;
  workers: Workers;
  #ssh: SshHosts;
  #measuredSince = 0;
  /** The laptop's addresses, in their order. */
  #managers: readonly Host[] = [];
  #keepaliveds: ChildProcess[] = [];

  /** Sets everything up before the first test of the file. It deploys the first of `stacks`. */
  static run(options: SiteOptions, stacks: readonly StackName[] = ['postgres']): PostgresSite {
    const postgres = new PostgresSite();
    const report = async () => console.error(await postgres.#describe());
    beforeAll(async () => {
      postgres.site = await Site.up(options, stacks);
      await postgres.#setUp(stacks[0]).catch((error) => report().then(() => Promise.reject(error)));
    });
    afterEach(({ task }) => (task.result?.state === 'fail' ? report() : undefined));
    afterAll(async () => {
      await postgres.ledger?.stop();
      await postgres.site?.down();
    });
    return postgres;
  }

  async #setUp(first: StackName): Promise<void> {
    this.#managers = this.site.reachable;
    this.#ssh = new SshHosts(this.site.hosts);
    await this.#ssh.start(this.#managers);
    this.workers = new Workers(join(this.site.hosts.dir, 'journal'));
    this.copyFolder(first);
    this.#writeApps(`${first}/postgres`);
    const deployed = first === 'postgres' ? this.follow('Deploy it') : this.deploy('postgres');
    await Promise.all([deployed.then(() => this.deployApp('first')), this.putFirst(this.site.manager)]);
    await until('the table exists', () => this.#ask('POST'));
    this.ledger = new Ledger('row', (key, value) => this.#ask('PUT', `${key}/${value}`, 3_000));
    await this.deploy('-c workers.yml workers');
  }

  /** Copies a stack's folder to the laptop. The image was built from it before. */
  copyFolder(name: StackName): void {
    const stack = readStack(name);
    for (const service of Object.values(stack.services)) service['image'] = `${name}/postgres`;
    cpSync(folderOf(name), this.project, { recursive: true });
    writeFiles(this.project, { 'compose.yaml': stringify(stack, { version: '1.1' }) });
  }

  readFile(name: string): string {
    return readFileSync(join(this.project, name), 'utf8');
  }

  #writeApps(image: string): void {
    const app = parse(blocksIn(page, 'Connect an application')[0].text);
    const worker = {
      ...app.services.web,
      image,
      command: 'python3 /workers.py',
      init: true,
      environment: { ...app.services.web.environment, PGAPPNAME: '{{.Node.Hostname}}' },
      volumes: [`${join(projectDir, 'test/apps/workers.py')}:/workers.py:ro`, `${this.workers.folder}:/journal`],
      deploy: { mode: 'global' },
    };
    Object.assign(app.services.web, {
      image,
      command: 'python3 /rows.py',
      init: true,
      env_file: 'release.env',
      volumes: [`${join(projectDir, 'test/apps/rows.py')}:/rows.py:ro`],
      'x-routes': [{ host: 'shop.internal', port: 8000, tls: 'internal' }],
      deploy: { replicas: 2, update_config: { parallelism: 2, order: 'start-first' } },
    });
    writeFiles(this.project, {
      'workers.yml': stringify({ ...app, services: { worker } }),
      'shop.yml': stringify(app),
      '.env': `DB_PASSWORD="it's a \\\\ test"\nADMIN_PASSWORD="it's: a \\\\ secret"\n`,
    });
  }

  /** The laptop's copy of the stack's folder. */
  get project(): string {
    return join(this.site.hosts.dir, 'project');
  }

  get #floating(): string {
    return `${this.site.hosts.options.network}.100`;
  }

  async #ask(method: string, path = '', limitMs = 10_000): Promise<{ release: string; rows: Entry[] }> {
    const via = { name: 'the floating address', address: this.#floating };
    try {
      return JSON.parse(await this.site.ask(`https://shop.internal/${path}`, { method, via, limitMs }));
    } catch (error) {
      if (error.statusCode === undefined) await forgetHolder(this.site.hosts, this.#floating);
      throw error;
    }
  }

  read(): Promise<{ release: string; rows: Entry[] }> {
    return until('the application answers', () => this.#ask('GET'));
  }

  /** Runs a line of the shell that begins with `tscluster`. A failure throws; gives all output. */
  async onLaptop(line: string): Promise<string> {
    const addresses = this.#managers.map((host) => this.#ssh.url(host)).join();
    const script = `export TSCLUSTER_HOST=${addresses}; cd ${this.project}; ${line}`;
    const { code, stdout, stderr } = await this.#ssh.run(script, '', 2 * hangMs);
    if (code !== 0) throw new Error(`${line} ended with ${code}:\n${stdout.slice(-2_000)}${stderr}`);
    return stdout + stderr;
  }

  deploy(words: string): Promise<string> {
    return this.onLaptop(`tscluster stack deploy --detach=false ${words}`);
  }

  deployApp(release: string): Promise<string> {
    writeFiles(this.project, { 'release.env': `RELEASE=${release}\n` });
    return this.deploy('-c shop.yml shop');
  }

  /** Runs the commands of a section of the page, whose `host1` is the first of `cast`, and so on. */
  async follow(heading: string, cast: readonly Host[] = []): Promise<string> {
    let output = '';
    const blocks = blocksIn(page, heading);
    const commands = blocks.flatMap((block, at) => {
      const text = blocks[at + 1]?.kind === 'text' ? blocks[at + 1].text : undefined;
      return commandsOf(block).map((command, _, all) => ({
        command,
        shown: command === all.at(-1) ? text : undefined,
      }));
    });
    for (const { command, shown } of commands) {
      const line = command.line
        .replace(/ +#.*/, '')
        .replace('--build', '--detach=false')
        .replace('restic.env', join(this.project, 'restic.env'))
        .replaceAll(/\bhost(\d)/g, (_, number) => cast[number - 1].name)
        .replaceAll(/192\.0\.2\.(\d)/g, (_, number) => cast[number - 1].address)
        // The page's third members stand for those that `node rm` has named.
        .replace(/--without-data (\w+)\.3$/, (words, service) => {
          const named = output.match(new RegExp(`--without-data ${service}\\.\\d`, 'g')) ?? [];
          return named.length === 1 ? named[0] : words;
        });
      const run = () =>
        command.host === undefined ? this.onLaptop(line) : this.#onHost(cast[Number(command.host.at(-1)) - 1], line);
      // A demotion takes a moment.
      if (line.startsWith('tscluster node rm')) output += await until(line, run);
      else if (shown === undefined) output += await run();
      else await until(line, async () => expectShown(shown, await run()));
    }
    return output;
  }

  async #onHost(host: Host, line: string): Promise<string> {
    if (!host.alive) await Promise.all([host.start(), this.#ssh.serve(host)]);
    const token = line.includes('MANAGER_TOKEN') ? await this.site.manager.ok(['join-token', 'manager', '-q']) : '';
    const output = await host.ok(line.replace('MANAGER_TOKEN', token.trim()).split(' ').slice(1));
    this.site.unreachable.delete(host);
    return output;
  }

  /** Gives the host the floating address, and the first place among the laptop's addresses. */
  async putFirst(first: Host): Promise<void> {
    const others = this.site.reachable.filter((host) => host !== first);
    this.#managers = [first, ...others];
    for (const child of this.#keepaliveds.splice(0)) if (child.kill()) await once(child, 'exit');
    this.#float(first);
    await until('the address floats', async () => (await listHolders([first], this.#floating))[0]);
    for (const host of others) this.#float(host);
  }

  #float(host: Host): void {
    this.#keepaliveds.push(startKeepalived(host, this.#managers, this.#floating));
  }

  async powerOff(...hosts: Host[]): Promise<void> {
    for (const host of hosts) this.site.unreachable.add(host);
    await Promise.all(hosts.map((host) => host.powerOff()));
  }

  async powerOn(...hosts: Host[]): Promise<void> {
    await Promise.all(hosts.map((host) => host.powerOn()));
    for (const host of hosts) {
      await this.#ssh.serve(host);
      this.#float(host);
      this.site.unreachable.delete(host);
    }
  }

  /** Waits until Patroni has a primary, and two replicas that may follow it. The primary comes first. */
  members(): Promise<readonly Member[]> {
    return until('three members work', async () => {
      const text = await this.site.exec('postgres_pg.1', 'curl', '-fsS', 'http://127.0.0.1:8008/cluster');
      const members = ['leader running', 'quorum_standby streaming'].flatMap((wanted) =>
        JSON.parse(text).members.filter(({ role, state }) => `${role} ${state}` === wanted),
      );
      if (members.length === 3 && members[0].role === 'leader') return members;
      await sleep(1_000);
      throw new Error(text);
    });
  }

  async findHost(member: string): Promise<Host> {
    const { node } = (await running(this.site.manager, 'postgres_pg')).find(({ name }) => name === taskOf(member));
    return this.site.reachable.find(({ name }) => name === node);
  }

  async query(task: string, sql: string): Promise<string> {
    return (await this.site.exec(task, 'psql', '-Atc', sql, 'app')).trim();
  }

  /**
   * The application and each worker of these hosts go on, and none has read stale data. Each
   * acknowledged row is there once. Gives those rows.
   */
  async expectRows(hosts = this.site.reachable): Promise<ReadonlyMap<string, string>> {
    const [ofApp, ofWorkers] = await Promise.all([this.ledger.progress(), this.workers.progress(hosts)]);
    const acknowledged = new Map([...ofApp, ...ofWorkers]);
    expect(audit('rows', acknowledged, (await this.read()).rows)).toEqual([]);
    expect(this.workers.listStale()).toEqual([]);
    return acknowledged;
  }

  /** Besides, all tasks run, and each of the three members has those rows. */
  async expectWhole(): Promise<void> {
    await this.site.settled(['postgres']);
    const members = await this.members();
    const settings = await this.site.exec('postgres_pg.1', 'curl', '-fsS', 'http://127.0.0.1:8008/config');
    expect(JSON.parse(settings)).toMatchObject({ synchronous_mode_strict: true });
    const acknowledged = await this.expectRows();
    const sql = 'SELECT json_agg(ARRAY[key, value]) FROM ledger';
    for (const { name } of members) {
      const read = async () => JSON.parse(await this.query(taskOf(name), sql));
      await expect.poll(async () => audit(name, acknowledged, await read())).toEqual([]);
    }
    await this.site.exec(taskOf(members[0].name), 'pg_amcheck', '--install-missing', '--heapallindexed', 'app');
  }

  listOthers(host: Host): readonly Host[] {
    return this.site.reachable.filter((one) => one !== host);
  }

  beginMeasuring(): void {
    this.ledger.takeLongestGapMs();
    this.#measuredSince = Date.now();
  }

  /** Prints the pauses of the site, and of the workers on these hosts. */
  reportPause(cause: string, hosts = this.site.reachable): void {
    const pauses = {
      site: this.ledger.takeLongestGapMs(),
      ...this.workers.measurePausesMs(hosts, this.#measuredSince),
    };
    const figures = Object.entries(pauses).map(([name, ms]) => `${name} ${(ms / 1_000).toFixed(1)} s`);
    console.log(`${cause}: ${figures.join(', ')}; load ${loadavg()[0].toFixed(0)}`);
    this.beginMeasuring();
  }

  async #describe(): Promise<string> {
    const logs = ['postgres', 'shop'].map((stack) => ['stack', 'logs', '--tail', '25', stack]);
    const results = await Promise.all(logs.map((command) => this.site.manager.cli(command)));
    return [await this.site.describe(), ...results.map(({ stdout, stderr }) => stdout + stderr)].join('\n');
  }
}

function expectShown(shown: string, output: string): true {
  expect(missingLines(shown, output), output).toEqual([]);
  return true;
}

/** `postgres_pg.1` for `pg-1`. */
export function taskOf(member: string): string {
  return `postgres_${member.replace('-', '.')}`;
}
