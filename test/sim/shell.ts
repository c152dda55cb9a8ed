/** A user's shell on a manager: the real command line and the real API, before a simulated cluster. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { expect, onTestFinished } from 'vitest';
import { createApi, createLimitedApi } from '../../src/api/index.ts';
import { FakeNode } from '../../src/api/testing/fake-node.ts';
import { type CommandResult, runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { createClient } from '../../src/client/index.ts';
import type { Clock } from '../../src/lib/clock.ts';
import { silentLog } from '../../src/lib/log.ts';
import type { ManagerHost } from './manager-host.ts';
import type { World } from './world.ts';

/** Longer timers are the limits of answers, and no wait of the command. */
const pauseMaxMs = 10_000;

export class Shell {
  /** The working directory, for stack files. */
  readonly dir = mkdtempSync(join(tmpdir(), 'tsc-sim-'));
  /** Called whenever a command begins a pause, as between two looks of a wait. */
  onPause?: () => void;
  /** The manager that the user is logged in to. Absent: the leader. */
  manager?: ManagerHost;
  /** What counts as pushed if the managers have no disk for images. */
  readonly pushedImages = [];
  readonly #world: World;
  readonly #accessId: string | undefined;

  /** With `accessId`, it sees and changes what that limited access does. */
  constructor(world: World, accessId?: string) {
    this.#accessId = accessId;
    this.#world = world;
    onTestFinished(() => rmSync(this.dir, { recursive: true, force: true }));
  }

  /** The leader, or else any manager that runs. */
  get host(): ManagerHost {
    if (this.manager !== undefined) return this.manager;
    return this.#world.leader() ?? this.#world.managers.find(({ process }) => process) ?? expect.fail('none runs');
  }

  /** Returns the output of a command that succeeds. */
  async ok(line: string, stdin?: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(line, stdin);
    expect(code, `${line}: ${stdout}${stderr}`).toBe(0);
    return stdout + stderr;
  }

  /** `line` may begin with `tscluster`. Single quotes keep words together. */
  async run(line: string, stdin?: string, more = {}): Promise<CommandResult> {
    const words = (line.replace(/^tscluster /, '').match(/'[^']*'|\S+/g) ?? []).map((one) => one.replaceAll("'", ''));
    const connect = async (endpoint) => {
      const client = createClient(endpoint);
      if (this.host.blobs === undefined) client.images.listOnManagers = async () => this.pushedImages;
      return client;
    };
    return this.serve((path, clock) => {
      const options = { env: { TSCLUSTER_HOST: `unix://${path}` }, cwd: this.dir, clock, stdin };
      return runCommand(words, { ...options, createClient: connect, ...more });
    });
  }

  /** Serves the API on a socket while a program runs, which takes its pauses from `clock`. */
  async serve<T>(program: (path: string, clock: Clock) => Promise<T>): Promise<T> {
    const { name, process } = this.host;
    const [fake, path, waits] = [new FakeNode(), join(this.dir, 'api.sock'), new Set<unknown>()];
    const node = {
      manager: () => process.manager.backend,
      info: () => ({ ...fake.info(), nodeId: name, hostname: name }),
      resolveImage: (reference: string) => fake.resolveImage(reference),
    };
    const api = { node, clock: process.clock, log: silentLog, version: '0.0.0' };
    const app = this.#accessId === undefined ? createApi(api) : createLimitedApi(api, this.#accessId);
    app.server.on('request', (_, response) => {
      waits.add(response);
      response.on('close', () => waits.delete(response));
    });
    await app.listen({ path });
    let isOver = false;
    const result = program(path, this.#clock(waits));
    void Promise.allSettled([result]).then(() => (isOver = true));
    try {
      // The cluster's time passes only while the command waits for it, so a slow machine adds none.
      while (!isOver) await (waits.size > 0 ? this.#world.pass(20) : setImmediate());
    } finally {
      await app.close();
    }
    return result;
  }

  #clock(waits: Set<unknown>): Clock {
    const { clock } = this.#world;
    return {
      now: () => clock.now() + this.#world.skewOf(this.host.name),
      monotonic: () => clock.monotonic(),
      defer: (act) => void setImmediate().then(act),
      timer: (delayMs, act) => {
        const wait = {};
        if (delayMs < pauseMaxMs) {
          waits.add(wait);
          this.onPause?.();
        }
        const cancel = clock.timer(delayMs, () => (waits.delete(wait), act()));
        return () => (waits.delete(wait), cancel());
      },
    };
  }
}
