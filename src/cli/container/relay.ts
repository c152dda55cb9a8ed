/** Connects standard input and output with a program that runs on another machine. */
import type { Socket } from 'node:net';
import { demultiplex } from '../../client/index.ts';
import { untilDetached } from '../../lib/detach-keys.ts';
import { writeTo } from '../../lib/write-to.ts';
import type { TerminalSize } from '../../model/messages/node-stream.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';

export class Detached extends CliError {}

export interface RelayOptions {
  readonly tty: boolean;
  /** False: the program gets no input. */
  readonly input: boolean;
  readonly detachKeys: readonly number[];
  resize(size: TerminalSize): Promise<void>;
}

/**
 * Relays input and output over `socket`, and resolves when the output has ended. Errors: Detached
 * when the user left with the detach keys.
 */
export async function relay(ctx: Context, socket: Socket, options: RelayOptions): Promise<void> {
  const { terminal } = ctx;
  const ended = new AbortController();
  let isDetached = false;
  const detach = () => {
    isDetached = true;
    socket.destroy();
  };
  const isRaw = options.tty && options.input;
  const restore = isRaw ? terminal.setRaw() : () => {};
  const resize = () => {
    const size = terminal.size();
    if (size !== undefined) options.resize(size).catch(() => {}); // the program may have ended
  };
  const cancelResize = options.tty ? terminal.onResize(resize) : () => {};
  try {
    const keys = terminal.read(ended.signal);
    if (options.input)
      void send(
        socket,
        isRaw && options.detachKeys.length > 0 ? untilDetached(keys, options.detachKeys, detach) : keys,
      );
    else socket.end();
    await receive(ctx, socket, options.tty);
  } catch (error) {
    if (!isDetached) throw error;
  } finally {
    ended.abort();
    restore();
    cancelResize();
  }
  if (isDetached) throw new Detached('read escape sequence');
}

async function send(socket: Socket, input: AsyncIterable<Uint8Array>): Promise<void> {
  try {
    for await (const bytes of input) await writeTo(socket, bytes);
  } catch {
    // The remote program has exited. The output stream reports that.
  }
  socket.end();
}

async function receive(ctx: Context, socket: Socket, tty: boolean): Promise<void> {
  if (tty) {
    for await (const chunk of socket) await writeTo(ctx.stdout, chunk as Buffer);
    return;
  }
  for await (const { stream, payload } of demultiplex(socket)) {
    await writeTo(stream === 'stdout' ? ctx.stdout : ctx.stderr, payload);
  }
}
