/**
 * Runs `tscluster dev` as a child process with a private temporary directory, so that it does not
 * disturb the user's own cluster.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { execute, type Result, tscluster } from './hosts.ts';

export class DevHost {
  readonly name: string;
  readonly socket: string;
  readonly #env: NodeJS.ProcessEnv;

  constructor(name: string, socket: string, env: NodeJS.ProcessEnv) {
    this.name = name;
    this.socket = socket;
    this.#env = { ...env, TSCLUSTER_HOST: `unix://${socket}` };
  }

  cli(args: readonly string[], input?: string): Promise<Result> {
    return execute(process.execPath, [tscluster, ...args], {
      env: this.#env,
      ...(input === undefined ? {} : { input }),
    });
  }

  /** Like {@link cli}, but a failure throws; gives standard output. */
  async ok(args: readonly string[], input?: string): Promise<string> {
    const { code, stdout, stderr } = await this.cli(args, input);
    if (code !== 0) throw new Error(`tscluster ${args.join(' ')} on ${this.name}: ${stderr.trim() || stdout.trim()}`);
    return stdout;
  }

  /** What this node answers on a published port; undefined when it does not. */
  ask(port: number, method = 'GET', path = '/'): Promise<string | undefined> {
    return new Promise((resolve) => {
      const headers = { host: `${this.name}.localhost:${port}` };
      const asked = request({ host: '127.0.0.1', port, method, path, headers }, async (response) => {
        resolve(Buffer.concat(await response.toArray()).toString());
      });
      asked.on('error', () => resolve(undefined)).end();
    });
  }

  logTail(lines = 20): string {
    const path = join(dirname(this.socket), this.name, 'daemon.log');
    return existsSync(path) ? readFileSync(path, 'utf8').trimEnd().split('\n').slice(-lines).join('\n') : '';
  }
}

export class DevHosts {
  readonly hosts: readonly DevHost[];
  readonly process: ChildProcess;
  /** The output printed at startup. */
  readonly introduction: string;
  readonly dir: string;

  private constructor(process: ChildProcess, introduction: string, dir: string, count: number) {
    this.process = process;
    this.introduction = introduction;
    this.dir = dir;
    const socket = /DOCKER_HOST=unix:\/\/(\S+)/.exec(introduction)?.[1] ?? '';
    this.hosts = Array.from({ length: count }, (_, at) => {
      const name = `n${at + 1}`;
      return new DevHost(name, join(dirname(socket), `${name}.sock`), environment(dir));
    });
  }

  /**
   * Resolves when the cluster is ready. `dir` reuses an earlier cluster's directory and leftovers.
   */
  static async up(count: number, dir?: string): Promise<DevHosts> {
    const tempDir = dir ?? (await mkdtemp(join(tmpdir(), 'tsd-')));
    const child = spawn(process.execPath, [tscluster, 'dev', '--nodes', String(count)], {
      env: environment(tempDir),
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    let text = '';
    for await (const chunk of child.stdout) {
      text += String(chunk);
      if (text.includes('Ctrl-C')) return new DevHosts(child, text, tempDir, count);
    }
    throw new Error('tscluster dev ended before its cluster was ready');
  }

  /** Ends the process and removes what it left. */
  async down(signal: NodeJS.Signals = 'SIGINT'): Promise<void> {
    if (this.process.exitCode === null && this.process.signalCode === null) {
      this.process.kill(signal);
      await once(this.process, 'exit');
    }
    await rm(this.dir, { recursive: true, force: true, maxRetries: 5 });
  }
}

function environment(dir: string): NodeJS.ProcessEnv {
  return { ...process.env, TMPDIR: dir };
}
