/** A `tscluster dev` of one size, in a folder of its own, and what a command costs there. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, delimiter, dirname, join } from 'node:path';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { writeFiles } from '../../scripts/package/tree.ts';
import { createClient } from '../../src/client/index.ts';
import { home } from '../../src/dev/home.ts';
import type { Package } from '../swarm/packaged.ts';
import { fillScript, listFiles, type Size } from './contents.ts';
import type { Reading } from './probe.ts';
import { countTraffic, type Traffic } from './relay.ts';
import type { ClientName, Fixture, Row } from './row.ts';
import { runScript } from './shell.ts';

export interface Cost extends Traffic {
  readonly clientMs: number;
  /** Of all nodes, without what they use at rest. */
  readonly daemonMs: number;
  readonly pauseMs: number;
}

export interface Programs extends Package {
  readonly docker: string;
}

/** The nodes count as quiet once they had work for less than this share of such a window. */
const quiet = { share: 0.25, windowMs: 100, windowsMax: 300 };
const restMs = 3_000;
const settleLimitMs = 120_000;

export class Cluster {
  readonly #dir = mkdtempSync(join(tmpdir(), 'wide-'));
  readonly #env: NodeJS.ProcessEnv;
  readonly #spare: string;
  #end: () => Promise<unknown> = async () => {};
  /** The share of a core that the nodes use at rest. */
  #restShare = 0;
  /** What the cluster has beyond its contents, and the client that has made it. */
  #extra: { readonly fixture: Fixture; readonly client: ClientName } | undefined;

  private constructor({ times, nodes }: Size, { command, cache, docker }: Programs) {
    const dir = this.#dir;
    this.#spare = `n${nodes + 1}`;
    mkdirSync(join(dir, 'bin'));
    symlinkSync(docker, join(dir, 'bin/docker'));
    // Nothing of the user's environment, which may name a real cluster.
    this.#env = {
      PATH: [dirname(command), join(dir, 'bin'), process.env['PATH']].join(delimiter),
      HOME: dir,
      TMPDIR: dir,
      NODE_COMPILE_CACHE: cache,
      ...nameHost(this.#findSocket('n1')),
      SPARE: this.#spare,
      ON_SPARE: `tscluster -H unix://${this.#findSocket(this.#spare)}`,
      TIMES: `${times}`,
    };
    process.once('exit', () => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));
  }

  static async start(size: Size, programs: Programs): Promise<Cluster> {
    const cluster = new Cluster(size, programs);
    await cluster.#start(size, programs);
    return cluster;
  }

  async #start(size: Size, { variables, node, command }: Programs): Promise<void> {
    writeFiles(this.#dir, listFiles(size));
    const probe = new URL('probe.ts', import.meta.url).href;
    const daemon = spawn('env', [...variables, node, '--import', probe, command, 'dev', `--nodes=${size.nodes + 1}`], {
      env: { ...this.#env, WIDE_PROBE: join(this.#dir, 'probe') },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const ended = once(daemon, 'exit');
    process.prependOnceListener('exit', () => daemon.kill('SIGKILL'));
    this.#end = () => (daemon.kill('SIGKILL') ? ended : Promise.resolve());
    await Promise.race([once(daemon.stdout, 'data'), ended]);
    await this.#run(fillScript);
    await this.#settle();
    const before = await this.#awaitQuiet();
    await sleep(restMs);
    const after = await this.#read();
    this.#restShare = (after.cpuMs - before.cpuMs) / (ageOf(after) - ageOf(before));
  }

  async stop(): Promise<void> {
    await this.#end();
  }

  /** Runs the row with its preparation, and leaves the cluster as it was. Throws if a step fails. */
  async measure(row: Row, client: ClientName, line: string): Promise<Cost> {
    await this.#provide(row.fixture, client);
    if (row.before !== undefined) await this.#run(row.before, client);
    const cleanUp = async () => {
      if (row.isDetached) await this.#settle();
      if (row.after !== undefined) await this.#run(row.after, client);
    };
    const cost = await this.#time(row, `${client} ${line}`).catch(async (error: unknown) => {
      await cleanUp().catch(() => {}); // its failure would hide the cause
      throw error;
    });
    await cleanUp();
    return cost;
  }

  /** Sets the fixture up, unless the row before has left it. Tears any other one down. */
  async #provide(fixture: Fixture | undefined, client: ClientName): Promise<void> {
    const old = this.#extra;
    if (old?.fixture === fixture && old?.client === client) return;
    this.#extra = undefined;
    if (old !== undefined) await this.#run(old.fixture.tearDown);
    if (fixture === undefined) return;
    await this.#run(fixture.setUp, client);
    await this.#settle();
    this.#extra = { fixture, client };
  }

  async #time({ failure, exits = failure === undefined ? 0 : 1, use, isOnSpare }: Row, line: string): Promise<Cost> {
    const relay = join(this.#dir, 'relay');
    const before = await this.#awaitQuiet();
    let clientMs = 0;
    const traffic = await countTraffic(relay, this.#findSocket(isOnSpare ? this.#spare : 'n1'), async () => {
      const env = { ...this.#env, ...nameHost(relay) };
      clientMs = await runScript({ line, exits, prints: failure, use, cwd: this.#dir, env });
    });
    const after = await this.#awaitQuiet();
    const atRestMs = this.#restShare * (ageOf(after) - ageOf(before));
    return {
      ...traffic,
      clientMs,
      daemonMs: Math.max(0, after.cpuMs - before.cpuMs - atRestMs),
      pauseMs: after.pauseMs,
    };
  }

  #run(line: string, client: ClientName = 'tscluster'): Promise<number> {
    return runScript({ line, cwd: this.#dir, env: { ...this.#env, CLIENT: client } });
  }

  #findSocket(node: string): string {
    return join(this.#dir, basename(home), `${node}.sock`);
  }

  #read(): Promise<Reading> {
    return json(connect(join(this.#dir, 'probe'))) as Promise<Reading>;
  }

  /** Waits for the end of the work that a command has left. The pause is the longest of the wait. */
  async #awaitQuiet(): Promise<Reading> {
    let last = await this.#read();
    for (let windows = 0; windows < quiet.windowsMax; windows++) {
      await sleep(quiet.windowMs);
      const next = await this.#read();
      const isQuiet = next.activeMs - last.activeMs < quiet.share * (ageOf(next) - ageOf(last));
      last = { ...next, pauseMs: Math.max(last.pauseMs, next.pauseMs) };
      if (isQuiet) return last;
    }
    throw new Error('the nodes do not come to rest');
  }

  /** Waits until every service has its tasks, and no update runs or waits. */
  async #settle(): Promise<void> {
    const client = createClient({ host: `unix://${this.#findSocket('n1')}` });
    const limit = AbortSignal.timeout(settleLimitMs);
    try {
      for (; ; await sleep(500)) {
        const late = (await client.services.list({}, { status: true })).find(
          ({ ServiceStatus: status, UpdateStatus: update, TsCluster: own }) =>
            (status?.RunningTasks !== status?.DesiredTasks && status?.Outcome !== 'succeeded') ||
            /updating|started/.test(update?.State ?? '') ||
            own?.QueuedAt !== undefined,
        );
        if (late === undefined) return;
        if (limit.aborted) throw new Error(`the service ${late.Spec.Name} does not converge`);
      }
    } finally {
      client.close();
    }
  }
}

function nameHost(socket: string): NodeJS.ProcessEnv {
  return { DOCKER_HOST: `unix://${socket}`, TSCLUSTER_HOST: `unix://${socket}` };
}

function ageOf({ activeMs, idleMs }: Reading): number {
  return activeMs + idleMs;
}
