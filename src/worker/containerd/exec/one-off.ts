/** A one-off task has pipes to its client in place of a log, so that any bytes pass unchanged. */
import { join } from 'node:path';
import type { AssignedTask } from '../../../model/messages/assignment.ts';
import { Foreground, noClient } from '../../executor/foreground.ts';
import { removeTree } from '../../system/files.ts';
import type { ExecutorContext } from '../context.ts';
import { type OpenPipes, openPipes, streamsOf } from './commands.ts';

interface Process {
  /** Starts the process, and returns its pid. */
  start(): Promise<number>;
  shutdown(): Promise<void>;
}

export class OneOff {
  readonly foreground: Foreground;
  readonly #context: ExecutorContext;
  readonly #task: AssignedTask;
  readonly #exitCode = Promise.withResolvers<number>();
  readonly #stopping = Promise.withResolvers<void>();
  #pipes: OpenPipes | undefined;
  #isRead = false;

  constructor(context: ExecutorContext, task: AssignedTask) {
    this.#context = context;
    this.#task = task;
    this.foreground = new Foreground(context.clock);
  }

  /** Creates the pipes, and returns their paths for the container. */
  async open() {
    const { OpenStdin: input = false, TTY: terminal = false } = this.#task.spec.ContainerSpec;
    const directory = join(this.#context.states.home(this.#task.id), 'pipes');
    this.#closePipes();
    await removeTree(directory);
    this.#pipes = await openPipes(directory, { input, terminal });
    return this.#pipes.paths;
  }

  /** Whether an earlier agent made the container. Its client then went away with that agent. */
  get isOrphan(): boolean {
    return this.#pipes === undefined;
  }

  async start(signal: AbortSignal, process: Process): Promise<void> {
    if (this.isOrphan) throw noClient();
    await this.foreground.start(signal, async ({ size }) => {
      const id = { containerId: this.#task.id, execId: '' };
      const streams = streamsOf(this.#context, id, this.#pipes, this.#exitCode.promise);
      if (size !== undefined) await streams.resize(size);
      const pid = await process.start();
      this.#isRead = true;
      // If the shutdown in `release` fails, the removal of the task tries again.
      return { ...streams, pid, release: () => void process.shutdown().catch(() => {}) };
    });
  }

  /**
   * Passes the exit code to the client, and resolves when the shim may go. Until then the shim
   * holds output that a slow client has not read.
   */
  async exited(exitCode: number): Promise<void> {
    this.#exitCode.resolve(exitCode);
    await Promise.race([this.#pipes?.ended, this.#stopping.promise]);
  }

  stop(): void {
    this.foreground.cancel();
    this.#stopping.resolve();
  }

  remove(): void {
    this.stop();
    this.#exitCode.resolve(137);
    this.#closePipes();
  }

  /** Closes the pipes. If a client reads the outputs, it closes those itself. */
  #closePipes(): void {
    const { stdin, stdout, stderr } = this.#pipes ?? {};
    for (const socket of this.#isRead ? [stdin] : [stdin, stdout, stderr]) socket?.destroy();
  }
}
