/**
 * The real command line and API before a simulated cluster, at a fraction of the cost of `Shell`.
 * One API serves all commands, reads take no time, and a command that waits looks once a second.
 */
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { onTestFinished } from 'vitest';
import { createApi } from '../../../src/api/index.ts';
import { FakeNode } from '../../../src/api/testing/fake-node.ts';
import { type CommandResult, runCommand } from '../../../src/cli/testing/fake-daemon.ts';
import { createClient } from '../../../src/client/index.ts';
import type { Clock } from '../../../src/lib/clock.ts';
import { ClusterError } from '../../../src/lib/errors.ts';
import { silentLog } from '../../../src/lib/log.ts';
import type { World } from '../world.ts';

const pauseMinMs = 1_000;
/** A command of a shell that saves time looks less often once it has waited for `afterMs`. */
const longWait = { afterMs: 20_000, pauseMinMs: 5_000 };
/** Longer timers are the limits of answers, and no wait of the command. */
const pauseMaxMs = 10_000;

/** Returns the digest that the registry has for an image. No tag moves. */
export function digestOf(image: string): string {
  return `sha256:${createHash('sha256').update(image).digest('hex')}`;
}

/** Answers for a registry that has every image but `absent`. */
async function resolveImage(reference: string) {
  if (reference.startsWith('absent:')) throw new ClusterError('not_found', `No such image: ${reference}`);
  const platforms = [{ architecture: 'amd64', os: 'linux' }];
  return { mediaType: 'application/vnd.oci.image.index.v1+json', digest: digestOf(reference), size: 10, platforms };
}

export class PatientShell {
  /** After how long a command hangs. This is beyond the two minutes for which old code waits. */
  commandMaxMs = 200_000;
  /** Long waits cost less: the command looks less often, and the invariants are checked once a second. */
  savesTime = false;
  /** The working directory, for stack files. */
  readonly dir = mkdtempSync(join(tmpdir(), 'tsc-sim-'));
  readonly #path = join(this.dir, 'api.sock');
  readonly #world: World;
  readonly #responses = new Set<ServerResponse>();
  readonly #pauses = new Set<{ readonly endsAt: number }>();
  #api: { readonly app: ReturnType<typeof createApi>; readonly process: unknown } | undefined;

  constructor(world: World) {
    this.#world = world;
    onTestFinished(async () => {
      await this.#api?.app.close();
      rmSync(this.dir, { recursive: true, force: true });
    });
  }

  async run(line: string, stdin?: string): Promise<CommandResult> {
    await this.#serveOnLeader();
    let result: CommandResult | undefined;
    void runCommand(line.split(/ +/), {
      env: { TSCLUSTER_HOST: `unix://${this.#path}` },
      cwd: this.dir,
      clock: this.#createClock(),
      stdin,
      createClient: async (endpoint) => {
        const client = createClient(endpoint);
        // These managers have no disk for images, so nobody has pushed one.
        Object.assign(client.images, { listOnManagers: async () => [] });
        // Events only bring a look forward, at a moment that would depend on this machine.
        return Object.assign(client, { events: () => [] });
      },
    }).then((ended) => (result = ended));
    const cancel = this.#world.clock.timer(this.commandMaxMs, () => this.#world.fail(`the command hangs: ${line}`));
    while (result === undefined) await this.#step();
    cancel();
    return result;
  }

  /** The cluster's time passes only while the command waits for it, so a run repeats. */
  async #step(): Promise<void> {
    if (this.#pauses.size > 0) return this.#pause();
    const asked = [...this.#responses].filter(({ req }) => req.complete);
    await this.#world.clock.runUntilIdle();
    if (asked.some(({ writableEnded }) => !writableEnded)) await this.#world.pass(20);
  }

  async #pause(): Promise<void> {
    const { clock } = this.#world;
    const leftMs = Math.min(...Array.from(this.#pauses, ({ endsAt }) => endsAt)) - clock.monotonic();
    if (this.savesTime && leftMs > 20) await clock.advance(Math.min(leftMs, 1_000) - 20);
    await this.#world.pass(20);
  }

  async #serveOnLeader(): Promise<void> {
    const { name, process } = this.#world.leader();
    if (this.#api?.process === process) return;
    await this.#api?.app.close();
    const info = { ...new FakeNode().info(), nodeId: name, hostname: name };
    const node = { manager: () => process.manager.backend, info: () => info, resolveImage };
    const app = createApi({ node, clock: process.clock, log: silentLog, version: '0.0.0' });
    app.server.on('request', (_, response) => {
      this.#responses.add(response);
      response.on('close', () => this.#responses.delete(response));
    });
    await app.listen({ path: this.#path });
    this.#api = { app, process };
  }

  #createClock(): Clock {
    const { clock } = this.#world;
    const skewMs = this.#world.skewOf(this.#world.leader().name);
    const beganAt = clock.monotonic();
    return {
      now: () => clock.now() + skewMs,
      monotonic: () => clock.monotonic(),
      defer: (act) => void setImmediate().then(act),
      timer: (delayMs, act) => {
        const isLong = this.savesTime && clock.monotonic() - beganAt > longWait.afterMs;
        const pauseMs = Math.max(delayMs, isLong ? longWait.pauseMinMs : pauseMinMs);
        const pause = { endsAt: clock.monotonic() + pauseMs };
        if (delayMs < pauseMaxMs) this.#pauses.add(pause);
        const cancel = clock.timer(pauseMs, () => (this.#pauses.delete(pause), act()));
        return () => (this.#pauses.delete(pause), cancel());
      },
    };
  }
}
