/** An exec instance, kept for some time after its command exits. */
import { type Channel, channels } from '../../lib/byte-stream.ts';
import { ClusterError, isKind, messageOf } from '../../lib/errors.ts';
import type { ExecRequest, NodeStream, TerminalSize } from '../../model/messages/node-stream.ts';

/** Docker's code for a command that could not start. */
const notStarted = 126;
/** The exit code when the stream ended before the command did. `ssh` uses the same code. */
const unknownCode = 255;

export interface ExecClient {
  /** Resolves when there is room for more. */
  write(channel: Channel, bytes: Uint8Array): Promise<void>;
  /** Aborts when the client has left. */
  readonly gone: AbortSignal;
}

export class Exec {
  readonly id: string;
  readonly request: ExecRequest;
  /** The outputs that the client has asked for. The node sends both or none. */
  readonly attached: readonly Channel[];
  readonly #stream: NodeStream;
  readonly #ended = Promise.withResolvers<boolean>();
  #pid = 0;
  /** Whether the command has started, or the connection broke before the node could say so. */
  #mayHaveRun = false;
  #exitCode: number | null = null;
  #state: 'created' | 'running' | 'exited' = 'created';

  constructor(id: string, request: ExecRequest, stream: NodeStream, attached: readonly Channel[]) {
    this.id = id;
    this.attached = attached;
    this.request = request;
    this.#stream = stream;
  }

  get state() {
    return this.#state;
  }

  /**
   * Resolves at the end: with false if the stream ended first, so that the command may still run.
   */
  get ended(): Promise<boolean> {
    return this.#ended.promise;
  }

  get pid(): number {
    return this.#pid;
  }

  /**
   * The exit code, or null until the command has ended. Docker's client asks for the code when the
   * output has ended.
   */
  get exitCode(): number | null {
    return this.#exitCode;
  }

  /**
   * Starts the command and streams its output until it exits. Never throws: Docker's client only
   * shows errors sent as output.
   */
  async run(client: ExecClient, size: TerminalSize | undefined): Promise<void> {
    this.#start(size === undefined ? this.request : { ...this.request, size });
    client.gone.addEventListener('abort', () =>
      this.request.main === true ? this.close() : this.#stream.send({ kind: 'detach' }),
    );
    try {
      for await (const { channel, bytes } of this.#stream.chunks()) {
        if (!client.gone.aborted && this.attached.includes(channel)) await client.write(channel, bytes);
      }
      if (this.#exitCode === null) throw new ClusterError('unavailable', 'the connection to the node broke');
    } catch (error) {
      this.#mayHaveRun ||= isKind(error, 'unavailable');
      // Docker reports a failed start as output. Later errors must not mix with a command's data.
      const channel = this.#mayHaveRun ? channels.errors : channels.output;
      const isShown = !this.#mayHaveRun || this.request.terminal || this.attached.includes(channel);
      if (!client.gone.aborted && isShown) await client.write(channel, Buffer.from(`${messageOf(error)}\r\n`));
    }
    this.close();
  }

  /** Starts the command detached. Rejects if it cannot start. */
  async runDetached(): Promise<void> {
    const { size: _, ...request } = this.request;
    const started = Promise.withResolvers<void>();
    this.#start({ ...request, input: false, output: false }, started.resolve);
    void this.#untilEnd()
      .then(started.resolve, started.reject)
      .then(() => this.close());
    await started.promise;
  }

  resize(size: TerminalSize): void {
    if (this.#state === 'running') this.#stream.send({ kind: 'resize', ...size });
  }

  async write(bytes: Uint8Array): Promise<void> {
    await this.#stream.write(channels.input, bytes);
  }

  close(): void {
    this.#ended.resolve(this.#exitCode !== null || !this.#mayHaveRun);
    this.#exitCode ??= this.#mayHaveRun ? unknownCode : notStarted;
    this.#state = 'exited';
    this.#stream.close();
  }

  async #untilEnd(): Promise<void> {
    for await (const _ of this.#stream.chunks());
  }

  #start(request: ExecRequest, started = () => {}): void {
    this.#state = 'running';
    this.#stream.onMessage((message) => {
      if (message.kind === 'exit') this.#exitCode = message.exitCode;
      if (message.kind !== 'started') return;
      this.#pid = message.pid;
      this.#mayHaveRun = true;
      started();
    });
    this.#stream.send(request);
  }
}
