/** The environment of a command. Tests pass their own, `main.ts` passes the process. */
import type { Client, Endpoint } from '../client/index.ts';
import type { Cancel, Clock } from '../lib/clock.ts';
import type { FileKind } from '../lib/user-file.ts';
import type { TerminalSize } from '../model/messages/node-stream.ts';
import type { OutputKind } from './output/closed-pipe.ts';

export interface Output {
  write(text: string | Uint8Array): unknown;
  readonly isTTY?: boolean | undefined;
  /** The width of a terminal. */
  readonly columns?: number | undefined;
  /** The height of a terminal. */
  readonly rows?: number | undefined;
}

/** The local terminal, for interactive commands. */
export interface Terminal {
  readonly isTTY: boolean;
  /** Yields the input until it ends, or until `signal` aborts. */
  read(signal: AbortSignal): AsyncIterable<Uint8Array>;
  /** Passes on every key, Ctrl-C too, until the returned function is called. */
  setRaw(): Cancel;
  /** Shows an empty screen, until the returned function is called or the process ends. */
  fullScreen(): Cancel;
  size(): TerminalSize | undefined;
  onResize(handle: () => void): Cancel;
}

export interface World {
  readonly stdout: Output;
  readonly stderr: Output;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly cwd: string;
  readonly clock: Clock;
  /** Says what the command's output is from now on, which decides what a closed pipe does. */
  setOutputKind?(kind: OutputKind): void;
  /**
   * Reads all of standard input. Errors: `invalid` if the input exceeds the size limit of `kind`.
   */
  readStdin(kind: FileKind): Promise<Buffer>;
  /** Reads the first line of standard input. On a terminal, shows `prompt` and hides the input. */
  readLine(prompt: string): Promise<string>;
  readonly terminal: Terminal;
  createClient(endpoint: Endpoint): Promise<Client>;
  /** Calls `handle` on Ctrl-C instead of ending the process. */
  onInterrupt(handle: () => void): Cancel;
  /** Starts `tscluster daemon` in the background and resolves once its socket answers. */
  startDaemon(request: DaemonStart): Promise<DaemonStarted>;
}

export interface DaemonStart {
  readonly args: readonly string[];
  readonly socket: string;
  readonly dataDir: string;
  readonly client: Client;
}

export interface DaemonStarted {
  readonly pid: number;
  readonly logFile: string;
  /** Stops the daemon, and resolves when it has ended. */
  stop(): Promise<void>;
}

export interface Context extends World {
  /** Returns a client for the daemon that the flags or the environment name. */
  client(): Promise<Client>;
  /** Returns the file that has the client's key, once `client` has read such a file. */
  getAccessFile?(): string | undefined;
  /**
   * Counts the notices that the client has written to stderr. A notice moves the cursor, so a
   * command can no longer redraw in place what it drew before the notice.
   */
  countNotices?(): number;
  /** Sets the one function that is called before the client or its ssh writes to stderr. */
  beforeNotice?(makeRoom: () => void): void;
  /** Sets the exit code of a command that failed in part. The errors are already on stderr. */
  fail(code: number): void;
}
