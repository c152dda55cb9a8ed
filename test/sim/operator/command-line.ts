/**
 * The real command line and the real API without a socket between them, so that a seed repeats. A
 * command works only between two steps of the world, and no time passes until it waits for the cluster.
 */
import { setImmediate } from 'node:timers/promises';
import type { FastifyInstance } from 'fastify';
import { createApi } from '../../../src/api/index.ts';
import { FakeNode } from '../../../src/api/testing/fake-node.ts';
import { runCommand } from '../../../src/cli/testing/fake-daemon.ts';
import { Client, ConnectionError, DaemonError } from '../../../src/client/index.ts';
import { type Call, type Method, Transport } from '../../../src/client/transport.ts';
import type { Clock } from '../../../src/lib/clock.ts';
import { decodeDetails, detailsHeader } from '../../../src/lib/error-details.ts';
import type { ManagerHost } from '../manager-host.ts';
import type { World } from '../world.ts';
import type { Answer } from './terminal.ts';

type Process = NonNullable<ManagerHost['process']>;

const address = { kind: 'unix', path: '/simulated.sock' } as const;
/** Longer timers are the limits of answers, and no wait of the command. */
const pauseMaxMs = 10_000;
/** A request reaches its handler, and an answer that needs no time returns, within so many turns. */
const turns = 4;

class CallingTransport extends Transport {
  readonly address = address;
  readonly send: Transport['send'];

  constructor(send: Transport['send']) {
    super();
    this.send = send;
  }

  open(method: Method, path: string): never {
    throw new Error(`the simulator has no stream for ${method} ${path}`);
  }

  close(): void {}
}

export class CommandLine {
  /** How long a request may stay unanswered. */
  patienceMs = 20_000;
  readonly #world: World;
  readonly #apis = new WeakMap<Process, FastifyInstance>();
  /** What the command gets to know after this step. */
  readonly #news: (() => unknown)[] = [];
  readonly #requests: (() => void)[] = [];
  readonly #waits = new Set<unknown>();
  #isBusy = false;

  constructor(world: World) {
    this.#world = world;
  }

  /** Runs one command at a time on the leader. It is refused if it fails although all its requests were answered. */
  async run(line: string, stdin?: string): Promise<Answer> {
    const { name, process } = this.#world.leader() ?? {};
    if (process?.clock.frozen !== false) return { outcome: 'unknown', said: 'nobody leads' };
    this.#world.trace(`operator: ${line}`);
    let isInDoubt = false;
    const send = (method: Method, path: string, call: Call = {}) =>
      this.#send(process, { method, path, call }).catch((error: unknown) => {
        isInDoubt ||= !(error instanceof DaemonError) || error.status >= 500 || error.status === 409;
        throw error;
      });
    const createClient = async () => {
      const client = new Client(address, { transport: new CallingTransport(send) });
      client.images.listOnManagers = async () => [];
      return client;
    };
    const env = { TSCLUSTER_HOST: `unix://${address.path}` };
    const options = { env, cwd: import.meta.dirname, clock: this.#makeClock(process), stdin, createClient };
    const { code, stderr } = await new Promise((resolve) =>
      this.#news.push(async () => {
        await this.#prepareApi(name, process);
        this.#isBusy = true;
        void runCommand(line.trim().split(/ +/), options).then((result) => ((this.#isBusy = false), resolve(result)));
      }),
    );
    const outcome = code === 0 ? 'done' : isInDoubt ? 'unknown' : 'refused';
    this.#world.trace(`operator: ${outcome} ${stderr.trim()}`);
    return { outcome, said: stderr };
  }

  /** Call between two steps. */
  async work(): Promise<void> {
    while (this.#news.length > 0) {
      for (const tell of this.#news.splice(0)) await tell();
      do await setImmediate();
      while (this.#isBusy && this.#waits.size === 0);
      for (const send of this.#requests.splice(0)) send();
      for (let turn = 0; turn < turns; turn++) await setImmediate();
    }
  }

  async #prepareApi(name: string, process: Process): Promise<void> {
    if (this.#apis.has(process)) return;
    const info = { ...new FakeNode().info(), nodeId: name, hostname: name };
    const node = { manager: () => process.manager.backend, info: () => info };
    const api = createApi({ node, clock: process.clock, log: this.#world.logOf(`${name} api`), version: '0.0.0' });
    await api.inject('/_ping'); // it loads modules, which takes real time
    this.#apis.set(process, api);
  }

  async #send(process: Process, { method, path, call }: { method: Method; path: string; call: Call }) {
    const query = Object.entries(call.query ?? {}).flatMap(([key, value]) =>
      value === undefined ? [] : [[key, String(value)]],
    );
    const request = { method, path, query: Object.fromEntries(query), headers: call.headers, payload: call.body };
    const response = await new Promise((resolve) => {
      const [end, cancel] = this.#wait(resolve, this.patienceMs, true);
      const api = this.#apis.get(process);
      this.#requests.push(() => process.clock.enter(() => void api.inject(request).then(end).finally(cancel)));
    });
    if (response === undefined) throw new ConnectionError('no answer', { sent: true });
    const { statusCode: status, body: text, headers } = response;
    if (status >= 400) throw new DaemonError(status, JSON.parse(text).message, decodeDetails(headers[detailsHeader]));
    return { status, text, headers };
  }

  /** Has `act` called between two steps, after `limitMs` or an earlier end. Returns that end, and what cancels the time limit. */
  #wait(act: (value?: unknown) => void, limitMs: number, isAwaited: boolean) {
    const wait = {};
    if (isAwaited) this.#waits.add(wait);
    const end = (value?: unknown) => void this.#news.push(() => (this.#waits.delete(wait), act(value)));
    return [end, this.#world.clock.timer(limitMs, end), () => this.#waits.delete(wait)] as const;
  }

  #makeClock({ clock }: Process): Clock {
    return {
      now: () => clock.now(),
      monotonic: () => clock.monotonic(),
      defer: (act) => queueMicrotask(act),
      timer: (delayMs, act) => {
        const [, cancel, forget] = this.#wait(act, delayMs, delayMs < pauseMaxMs);
        return () => (forget(), cancel());
      },
    };
  }
}
