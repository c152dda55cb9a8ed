/** One scenario's view of one cluster. In its command lines, `%` stands for the scenario's name. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { ApiTask } from '../../src/client/index.ts';
import { execute, must } from '../../test/e2e/hosts.ts';
import { get } from '../../test/e2e/truth.ts';
import type { Side } from './clusters.ts';
import { Journal, type Line, prelude, tally } from './journal.ts';

/** They are compared as text. Those whose name begins with `_` are only shown. */
export type Facts = Readonly<Record<string, unknown>>;
export type Scenario = (twin: Twin) => Promise<Facts>;
export type Scenarios = Readonly<Record<string, Scenario>>;

type ExitCode = number | 'hangs';

interface TaskFacts {
  readonly state: string;
  readonly err: string;
  readonly exitCode: number | undefined;
  readonly release: string | undefined;
}

const killedCode = 137;

export function pause(seconds: number): Promise<void> {
  return setTimeout(seconds * 1000);
}

function splitWords(line: string): readonly string[] {
  return (line.match(/'[^']*'|\S+/g) ?? []).map((word) => word.replace(/^'|'$/g, ''));
}

export class Twin {
  readonly name: string;
  readonly journal: Journal;
  /** Command lines that run at the end, the last one first. */
  readonly undo: string[] = [];
  /** The waits that ran out. They count as a fact. */
  readonly missed: string[] = [];
  readonly #side: Side;
  readonly #dir: string;

  constructor(side: Side, name: string) {
    this.#side = side;
    this.name = name;
    this.#dir = join(side.hosts.dir, 'journals', name);
    mkdirSync(this.#dir, { recursive: true });
    this.put('journal');
    this.journal = new Journal(join(this.#dir, 'journal'));
  }

  /** Runs Docker's client. `rest` are further arguments, which stay as they are. */
  async run(
    line: string,
    limitS = 90,
    ...rest: readonly string[]
  ): Promise<{ code: ExitCode; stdout: string; stderr: string }> {
    const args = ['-H', `unix://${this.#side.hosts.host(1).socket}`, ...splitWords(line.replaceAll('%', this.name))];
    const result = await execute('docker', [...args, ...rest], { timeoutMs: limitS * 1000 });
    return { ...result, code: result.code === killedCode ? 'hangs' : result.code };
  }

  /** Like {@link run}, but a failure throws; gives standard output. */
  async ok(line: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(line);
    if (code !== 0) throw new Error(`${line}: ${code} ${stderr}`);
    return stdout.trim();
  }

  /** Creates a service that runs `script`. Only with `--detach=false` does the client wait, and may it fail. */
  async create(flags: string, script = 'idle', name = '%', limitS?: number): Promise<ExitCode> {
    this.undo.push(`service rm ${name}`);
    const env = '-e V=1 -e NODE={{.Node.Hostname}} -e TASK={{.Task.ID}} -e SLOT={{.Task.Slot}}';
    const mount = `--mount type=bind,src=${this.#dir},dst=/j`;
    const line = `service create -dq --no-resolve-image --name ${name} ${env} ${mount} ${flags} ${this.#side.image}`;
    const { code, stderr } = await this.run(line, limitS, 'sh', '-c', prelude + script);
    if (code !== 0 && !flags.includes('--detach=false')) throw new Error(stderr);
    return code;
  }

  /** Creates a service, and waits until `count` tasks run. */
  async start(count: number, flags = '', script?: string, name = '%'): Promise<void> {
    await this.create(flags.includes('--mode') ? flags : `--replicas ${count} ${flags}`, script, name);
    await this.waitFor('start', count);
    await this.waitForReplicas(count, name);
  }

  async update(flags: string): Promise<void> {
    await this.ok(`service update -d ${flags} %`);
  }

  /** Updates with a client that waits. */
  async release(flags: string, limitS?: number): Promise<ExitCode> {
    return (await this.run(`service update -q ${flags} %`, limitS)).code;
  }

  /** Creates a file that the tasks see in `/j`. */
  put(file: string): void {
    writeFileSync(join(this.#dir, file), '');
  }

  read(file: string): string {
    return readFileSync(join(this.#dir, file), 'utf8');
  }

  take(file: string): void {
    rmSync(join(this.#dir, file));
  }

  async waitUntil(what: string, probe: () => boolean | Promise<boolean>, limitS = 60, everyS = 3): Promise<void> {
    const end = performance.now() + limitS * 1000;
    for (; performance.now() < end; await pause(everyS)) if (await probe()) return;
    this.missed.push(what);
  }

  waitFor(event: string, count = 1, limitS?: number): Promise<void> {
    return this.waitUntil(`${count} ${event}`, () => this.journal.count(event) >= count, limitS, 0.2);
  }

  waitForReplicas(count: number, name = '%'): Promise<void> {
    return this.waitUntil(`${count} running`, async () => Number.parseInt(await this.readReplicas(name), 10) === count);
  }

  /** Waits for the end of an update; gives its state and the releases that run. */
  async waitForOutcome(limitS = 90): Promise<{ update: string; running: string }> {
    await this.waitUntil('end of update', async () => /completed|paused/.test(await this.readUpdate()), limitS, 4);
    return { update: await this.readUpdate(), running: await this.tallyRunning() };
  }

  /** Gives what `docker ps` says in brackets. Swarm knows it only on the task's node. */
  async readHealth({ node, task }: Line): Promise<string> {
    const { socket } = this.#side.hosts.host(this.#side.name === 'swarm' ? Number(node.slice(1)) : 1);
    const filter = `label=com.docker.swarm.task.id=${task}`;
    const status = await must('docker', ['-H', `unix://${socket}`, 'ps', '-f', filter, '--format', '{{.Status}}']);
    return /\((.*)\)/.exec(status)?.[1] ?? status;
  }

  /** Gives the column of `service ls`. */
  async readReplicas(name = '%'): Promise<string> {
    const rows = (await this.ok(`service ls -f name=${name} --format {{.Name}}={{.Replicas}}`)).split('\n');
    return rows.find((row) => row.startsWith(`${name.replace('%', this.name)}=`))?.split('=')[1] ?? '';
  }

  readUpdate(): Promise<string> {
    return this.ok(`service inspect -f '{{if .UpdateStatus}}{{.UpdateStatus.State}}{{else}}none{{end}}' %`);
  }

  async listTasks(name = '%'): Promise<readonly TaskFacts[]> {
    const filters = encodeURIComponent(JSON.stringify({ service: [name.replace('%', this.name)] }));
    const tasks = await get<ApiTask[]>(this.#side.hosts.host(1), `/tasks?filters=${filters}`);
    return tasks.map(({ Status, Spec }) => ({
      state: Status.State,
      err: Status.Err ?? '',
      exitCode: Status.ContainerStatus?.ExitCode,
      release: Spec.ContainerSpec.Env?.findLast((variable) => variable.startsWith('V='))?.slice(2),
    }));
  }

  async tallyStates(name?: string): Promise<string> {
    const tasks = await this.listTasks(name);
    // Swarm gives a task that is stopping the code -1.
    return tally(tasks.map(({ state, exitCode = 0 }) => (exitCode > 0 ? `${state}(${exitCode})` : state)));
  }

  async tallyRunning(): Promise<string> {
    return tally((await this.listTasks()).flatMap(({ state, release }) => (state === 'running' ? `v${release}` : [])));
  }
}
