/** Exec processes with stdio. Pipes provide back-pressure when the output is not read. */

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { makeFolder } from '../../../lib/atomic-file.ts';
import { defined } from '../../../lib/defined.ts';
import { ClusterError, isKind, messageOf } from '../../../lib/errors.ts';
import { newId } from '../../../lib/ids.ts';
import { hostAccess } from '../../../model/rules/host.ts';
import type { ExecOptions, Execution } from '../../executor/port.ts';
import { readInRoot } from '../../storage/rootfs.ts';
import { isMissing, removeTree } from '../../system/files.ts';
import { run } from '../../system/run.ts';
import type { ExecutorContext } from '../context.ts';
import { TasksService } from '../gen/containerd/tasks.ts';
import { findMainProcess } from '../main-process.ts';
import { startWithScore } from '../oom-score.ts';
import { checkAllowed } from '../spec/devices.ts';
import { userHomeAnnotation } from '../spec/old-crun.ts';
import { mergedEnvironment } from '../spec/spec.ts';
import { resolveUser } from '../spec/user.ts';
import { BulkPipe } from './bulk-pipe.ts';
import { outputUntil } from './command-output.ts';
import { type OciProcess, processSpec } from './process.ts';

const sigkill = 9;
const killedCode = 128 + sigkill;
const nothing = { stdin: '', stdout: '', stderr: '' };

export class Commands {
  readonly #context: ExecutorContext;
  readonly #directory: string;
  readonly #cleared: Promise<void>;

  /** Each command has a folder for its pipes in `directory`. */
  constructor(context: ExecutorContext, directory: string) {
    this.#context = context;
    this.#directory = directory;
    this.#cleared = this.#clear();
  }

  async start(taskId: string, options: ExecOptions): Promise<Execution> {
    await this.#cleared;
    const { containerd, random } = this.#context;
    const spec = await this.#specOf(taskId, options);
    const execId = newId(random);
    const request = { containerId: taskId, execId };
    // The directory name lets a restarted agent find and kill the process.
    const home = join(this.#directory, `${taskId}.${execId}`);
    const pipes = options.output || options.terminal ? await openPipes(home, options) : undefined;
    try {
      const { terminal } = options;
      await containerd.call(TasksService.exec, { ...request, ...nothing, ...pipes?.paths, terminal, spec });
      const { oomScoreAdj = 0 } = JSON.parse(spec.value.toString()) as OciProcess;
      const start = async () => (await containerd.call(TasksService.start, request)).pid;
      const pid = await startWithScore(`${this.#context.cgroupParent}/${taskId}`, oomScoreAdj, start);
      return this.#running(request, { pid, pipes });
    } catch (error) {
      await this.#remove(request, pipes);
      // Pass on the runtime's message, as Docker does.
      throw isKind(error, 'internal')
        ? new ClusterError('failed_precondition', error.message, { cause: error })
        : error;
    }
  }

  #running(
    request: ExecId,
    { pid, pipes }: { readonly pid: number; readonly pipes: OpenPipes | undefined },
  ): Execution {
    const { containerd } = this.#context;
    const released = new AbortController();
    const exitCode = containerd.call(TasksService.wait, request, { timeoutMs: 0, signal: released.signal }).then(
      ({ exitStatus }) => exitStatus,
      (error: unknown) => {
        // The container has ended, and its shim with it.
        if (isKind(error, 'not_found') || /ttrpc: closed/.test(messageOf(error))) return killedCode;
        throw error;
      },
    );
    void Promise.allSettled([exitCode, pipes?.ended]).then(() => this.#remove(request, pipes));
    return {
      pid,
      ...streamsOf(this.#context, request, pipes, exitCode),
      release: () => {
        if (pipes === undefined) return released.abort();
        containerd.call(TasksService.kill, { ...request, signal: sigkill, all: false }).catch(() => {}); // it may have ended
        // The command's children may keep the pipes open.
        for (const socket of [pipes.stdin, pipes.stdout, pipes.stderr]) socket?.destroy();
      },
    };
  }

  async #remove(request: ExecId, pipes: OpenPipes | undefined): Promise<void> {
    const { containerd, log } = this.#context;
    for (const socket of [pipes?.stdin, pipes?.stdout, pipes?.stderr]) socket?.destroy();
    try {
      await containerd.call(TasksService.deleteProcess, request).catch(() => {}); // the container may be gone
      if (pipes !== undefined) await removeTree(pipes.directory);
    } catch (error) {
      log.warn('removing the pipes of a command', { task: request.containerId, reason: messageOf(error) });
    }
  }

  /** Kills the exec processes left by a previous agent. */
  async #clear(): Promise<void> {
    const { containerd, log } = this.#context;
    try {
      const names = await readdir(this.#directory);
      await removeTree(this.#directory);
      for (const name of names) {
        const [containerId = '', execId] = name.split('.');
        if (execId === undefined) continue;
        await containerd.call(TasksService.kill, { containerId, execId, signal: sigkill, all: false }).catch(() => {});
        await containerd.call(TasksService.wait, { containerId, execId }).catch(() => {});
        await this.#remove({ containerId, execId }, undefined);
      }
    } catch (error) {
      if (!isMissing(error)) log.warn('ending the commands of an earlier agent', { reason: messageOf(error) });
    }
  }

  async #specOf(taskId: string, options: ExecOptions) {
    checkAllowed({ ...hostAccess(), isPrivileged: options.privileged }, this.#context.devices.allowed);
    const { user, home } = options.user === '' ? {} : await this.#user(taskId, options.user);
    const all = this.#context.host.capabilities;
    return processSpec(this.#context.containerd, taskId, (process, annotations) => ({
      ...(options.privileged ? unconfined(process, all) : process),
      args: options.args,
      terminal: options.terminal,
      env: mergedEnvironment([
        ...(options.terminal ? ['TERM=xterm'] : []),
        ...process.env,
        ...(home !== undefined && userHomeAnnotation in annotations ? [`HOME=${home}`] : []),
        ...options.env,
      ]),
      cwd: options.directory || process.cwd,
      ...defined({ user }),
      ...defined({ consoleSize: options.size }),
    }));
  }

  /** Resolves the user against the container's current /etc/passwd and /etc/group. */
  async #user(taskId: string, name: string) {
    const pid = await findMainProcess(this.#context, taskId);
    const root = `/proc/${pid}/root`;
    const files =
      pid === undefined
        ? { passwd: '', group: '' }
        : { passwd: await readInRoot(root, '/etc/passwd'), group: await readInRoot(root, '/etc/group') };
    const { home, ...user } = resolveUser(name, files);
    return { user, home };
  }
}

/** Returns the input and output streams of a process. */
export function streamsOf(
  { containerd, clock }: ExecutorContext,
  request: ExecId,
  pipes: OpenPipes | undefined,
  exitCode: Promise<number>,
): Omit<Execution, 'pid' | 'release'> {
  const output = (pipe: BulkPipe | undefined) =>
    pipe === undefined ? empty() : outputUntil(exitCode, pipe, clock, pipe.readChunks(clock));
  return {
    stdout: output(pipes?.stdout),
    stderr: output(pipes?.stderr),
    exitCode,
    write: async (bytes) => pipes?.stdin?.writeAll(bytes, clock),
    endInput: async () => {
      await new Promise<void>((resolve) => endOf(pipes?.stdin, resolve));
      if (pipes?.stdin !== undefined) await containerd.call(TasksService.closeIo, { ...request, stdin: true });
    },
    resize: async (size) => void (await containerd.call(TasksService.resizePty, { ...request, ...size })),
  };
}

interface ExecId {
  readonly containerId: string;
  readonly execId: string;
}

export interface OpenPipes {
  readonly directory: string;
  readonly paths: typeof nothing;
  readonly stdin: BulkPipe | undefined;
  readonly stdout: BulkPipe;
  /** Undefined with a terminal. */
  readonly stderr: BulkPipe | undefined;
  /** Resolves when both outputs are closed. */
  readonly ended: Promise<unknown>;
}

/**
 * Creates and opens the FIFOs of a process. They are read through non-blocking sockets, because
 * they have no writer yet. A file stream would see EOF at once or block a pool thread.
 */
export async function openPipes(
  directory: string,
  { input, terminal }: Pick<ExecOptions, 'input' | 'terminal'>,
): Promise<OpenPipes> {
  const [inPath, outPath, errPath] = [join(directory, 'stdin'), join(directory, 'stdout'), join(directory, 'stderr')];
  await makeFolder(directory, 0o700);
  await run('mkfifo', ['-m', '600', inPath, outPath, errPath]);
  const stdin = input ? new BulkPipe(inPath, 'input', terminal) : undefined;
  const stdout = new BulkPipe(outPath, 'output', terminal);
  const stderr = terminal ? undefined : new BulkPipe(errPath, 'output', terminal);
  const closed = (socket: BulkPipe | undefined) => socket && new Promise((resolve) => socket.once('close', resolve));
  return {
    directory,
    paths: { stdin: input ? inPath : '', stdout: outPath, stderr: terminal ? '' : errPath },
    stdin,
    stdout,
    stderr,
    ended: Promise.all([closed(stdout), closed(stderr)]),
  };
}

function endOf(socket: BulkPipe | undefined, done: () => void): void {
  if (socket === undefined || socket.destroyed) return done();
  socket.end(() => socket.destroy());
  socket.once('close', () => done());
}

async function* empty(): AsyncGenerator<Uint8Array> {}

function unconfined(process: OciProcess, all: readonly string[]) {
  const { apparmorProfile: _, ...rest } = process;
  return { ...rest, capabilities: { bounding: all, effective: all, permitted: all } };
}
