/** Running one more process in a container, without input: what health checks use. */
import type { Clock } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { newId } from '../../../lib/ids.ts';
import type { Random } from '../../../lib/random.ts';
import type { Labels } from '../../../model/spec.ts';
import type { Containerd } from '../client.ts';
import { ContainersService } from '../gen/containerd/containers.ts';
import { TasksService } from '../gen/containerd/tasks.ts';
import { encodeSpec } from '../spec/spec.ts';

/** The fields of the OCI process spec that are read or changed after it is made. */
export interface OciProcess {
  readonly env: readonly string[];
  readonly cwd: string;
  readonly apparmorProfile?: string;
  readonly oomScoreAdj?: number;
  readonly noNewPrivileges?: boolean;
}

const processType = 'types.containerd.io/opencontainers/runtime-spec/1/Process';
const sigkill = 9;

export interface ExecOptions {
  readonly containerd: Containerd;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * Runs `args` in the container as its own process runs, without input, and returns the
 * exit code.
 */
export async function execute(
  options: ExecOptions,
  containerId: string,
  args: readonly string[],
  limit: { readonly timeoutMs: number; readonly signal: AbortSignal; readonly outputPipe?: string },
): Promise<number> {
  const { containerd, random, clock } = options;
  const spec = await processSpec(containerd, containerId, (process) => ({ ...process, args, terminal: false }));
  const execId = `exec-${newId(random)}`;
  const request = { containerId, execId };
  const io = { stdin: '', stdout: limit.outputPipe ?? '', stderr: limit.outputPipe ?? '', terminal: false };
  await containerd.call(TasksService.exec, { ...request, ...io, spec });
  let timedOut = false;
  const kill = () => {
    containerd.call(TasksService.kill, { ...request, signal: sigkill, all: false }).catch(() => {});
  };
  const cancel = clock.timer(limit.timeoutMs, () => {
    timedOut = true;
    kill();
  });
  limit.signal.addEventListener('abort', kill, { once: true });
  try {
    await containerd.call(TasksService.start, request);
    const wait = { timeoutMs: limit.timeoutMs + 10_000 };
    const { exitStatus } = await containerd.call(TasksService.wait, request, wait);
    if (timedOut) throw new ClusterError('deadline', `the command took longer than ${limit.timeoutMs} ms`);
    return exitStatus;
  } finally {
    cancel();
    limit.signal.removeEventListener('abort', kill);
    await containerd.call(TasksService.deleteProcess, request).catch(() => {});
  }
}

/**
 * Returns the spec of the container's own process with the given changes, encoded for containerd.
 */
export async function processSpec(
  containerd: Containerd,
  id: string,
  change: (own: OciProcess, annotations: Labels) => object,
) {
  const { container } = await containerd.call(ContainersService.get, { id });
  if (container?.spec === undefined) throw new ClusterError('not_found', `container ${id} has no spec`);
  const spec = JSON.parse(Buffer.from(container.spec.value).toString('utf8')) as {
    process: OciProcess;
    annotations?: Labels;
  };
  return { typeUrl: processType, value: encodeSpec(change(spec.process, spec.annotations ?? {})) };
}
