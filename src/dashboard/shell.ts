/** Connects the page's terminal to a command in a task. */
import type { Socket } from 'node:net';
import { addAbortSignal } from 'node:stream';
import type { WebSocket } from 'ws';
import type { Client } from '../client/index.ts';
import { Signal } from '../lib/signal.ts';
import type { TerminalSize } from '../model/messages/node-stream.ts';
import type { Params } from './calls.ts';
import type { ShellControl } from './protocol.ts';

/** A browser accepts bytes faster than it draws them. Beyond this many, the command waits. */
const undrawnBytesMax = 256 * 1024;
const unreadBytesMax = 4 * 1024 * 1024;

/** Runs the command, and returns its exit code, or null when the manager does not know it. */
export async function runShell(
  client: Client,
  page: WebSocket,
  { params, signal }: { readonly params: Params; readonly signal: AbortSignal },
): Promise<number | null> {
  const { task = '', command = '', width, height } = params;
  page.pause(); // keys that are typed early wait for the command
  try {
    const id = await client.containers.createExec(task, {
      Cmd: command.trim().split(/\s+/),
      Env: ['TERM=xterm-256color'],
      User: '',
      WorkingDir: '',
      Privileged: false,
      Tty: true,
      AttachStdin: true,
      AttachStdout: true,
      AttachStderr: true,
    });
    const socket = await client.containers.attachExec(id, { Tty: true, ConsoleSize: [Number(height), Number(width)] });
    // A resize fails when the command has just ended, which the stream reports.
    const resize = (size: TerminalSize) => void client.containers.resizeExec(id, size).catch(() => {});
    await relay(page, addAbortSignal(signal, socket), { resize, signal });
    return (await client.containers.inspectExec(id)).ExitCode;
  } finally {
    page.removeAllListeners('message').resume();
  }
}

async function relay(
  page: WebSocket,
  command: Socket,
  { resize, signal }: { readonly resize: (size: TerminalSize) => void; readonly signal: AbortSignal },
): Promise<void> {
  const drawn = new Signal();
  let undrawnBytes = 0;
  const obey = (control: ShellControl) => {
    if ('width' in control) return resize(control);
    undrawnBytes -= control.drawnBytes;
    drawn.notify();
  };
  page.on('message', (data: Buffer, isBinary) => {
    try {
      if (!isBinary) obey(JSON.parse(data.toString()) as ShellControl);
      // Too much unread input ends the command. Pausing the page's socket instead would also stop
      // its reports of drawn bytes, for which the command may wait.
      else if (command.writableLength > unreadBytesMax) throw new Error('The command does not read its input');
      else command.write(data);
    } catch (error) {
      command.destroy(error as Error);
    }
  });
  page.resume();
  for await (const chunk of command as AsyncIterable<Buffer>) {
    undrawnBytes += chunk.length;
    page.send(chunk);
    await drawn.until(() => undrawnBytes < undrawnBytesMax, signal);
  }
}
