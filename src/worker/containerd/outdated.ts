/**
 * The running containers that need a restart, because an earlier daemon has started them under crun
 * in a way that this daemon would not.
 */
import { messageOf } from '../../lib/errors.ts';
import type { AssignedTask } from '../../model/messages/assignment.ts';
import { hostAccess } from '../../model/rules/host.ts';
import type { ExecutorContext } from './context.ts';
import type { OciProcess } from './exec/process.ts';
import { type Container, ContainersService } from './gen/containerd/containers.ts';
import { readRuntimeName } from './host/runtimes.ts';
import { findMainProcess } from './main-process.ts';
import { hasInheritedScore } from './oom-score.ts';

/** The most tasks for which a node's description has room. */
const reportedMax = 500;

export class OutdatedContainers {
  /**
   * Why each task is outdated. `score`: it has its shim's OOM score. `choice`: its only fault is
   * that crun would not be the default for it.
   */
  readonly #found = new Map<string, 'score' | 'choice'>();

  /**
   * Looks for outdated containers. Call it once, after the default runtime is chosen and before a
   * task is resumed.
   */
  async find(context: ExecutorContext): Promise<void> {
    try {
      if ((await context.states.list()).length === 0) return;
      for await (const { container } of context.containerd.stream(ContainersService.listStream, { filters: [] }))
        if (container !== undefined) await this.#examine(context, container);
    } catch (error) {
      context.log.warn('looking for containers that need a restart', { reason: messageOf(error) });
    }
  }

  /**
   * Takes a task off the list if it names its runtime, because a restart would not change that
   * choice.
   */
  note({ id, serviceLabels }: AssignedTask): void {
    if (this.#found.get(id) === 'choice' && hostAccess(serviceLabels).runtime !== '') this.#found.delete(id);
  }

  /** Lists the ids of the outdated tasks. Some may have ended since, which the managers know. */
  list(): readonly string[] {
    return [...this.#found.keys()].slice(0, reportedMax);
  }

  async #examine(context: ExecutorContext, container: Container): Promise<void> {
    const { id, spec } = container;
    if (spec === undefined || readRuntimeName(container) !== 'crun') return;
    const pid = await findMainProcess(context, id);
    // After a reboot, the same task gets a new container.
    if (pid === undefined) return;
    const { process } = JSON.parse(Buffer.from(spec.value).toString()) as { readonly process: OciProcess };
    if (await hasInheritedScore(pid, process.oomScoreAdj ?? 0)) this.#found.set(id, 'score');
    else if (context.ociRuntimes.chooseDefault(process.noNewPrivileges === true) !== 'crun')
      this.#found.set(id, 'choice');
  }
}
