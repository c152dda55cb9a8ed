import type { Clock } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { Signal } from '../../lib/signal.ts';
import type { AssignedConfig, AssignedSecret, AssignedTask, AssignmentSet } from '../../model/messages/assignment.ts';
import type { Dependencies } from '../executor/port.ts';
import { SetParts } from './set-parts.ts';

/** Reassembles multi-part assignment sets and detects gaps. */
export class AssignmentInbox {
  readonly #parts = new SetParts<AssignmentSet>();

  /** Prepares for a new session, which starts with a full set. */
  reset(): void {
    this.#parts.reset();
  }

  add(part: AssignmentSet): AssignmentSet | 'incomplete' | 'gap' {
    const parts = this.#parts.add(part);
    return typeof parts === 'string' ? parts : merge(part, parts);
  }
}

function merge(last: AssignmentSet, parts: readonly AssignmentSet[]): AssignmentSet {
  if (parts.length === 1) return last;
  return {
    kind: last.kind,
    appliesTo: last.appliesTo,
    resultsIn: last.resultsIn,
    tasks: parts.flatMap((part) => part.tasks),
    removedTasks: parts.flatMap((part) => part.removedTasks),
    secrets: parts.flatMap((part) => part.secrets),
    removedSecrets: parts.flatMap((part) => part.removedSecrets),
    configs: parts.flatMap((part) => part.configs),
    removedConfigs: parts.flatMap((part) => part.removedConfigs),
    credentials: parts.flatMap((part) => part.credentials ?? []),
    ...defined({ stamps: last.stamps }),
  };
}

/**
 * The secrets, configs and registry credentials of this node's tasks. They are kept in memory only,
 * so after a restart they come with the first session.
 */
export class DependencyStore implements Dependencies {
  readonly #secrets = new Map<string, AssignedSecret>();
  readonly #configs = new Map<string, AssignedConfig>();
  /** The registry credentials, by task id. */
  readonly #credentials = new Map<string, string>();
  readonly #changed = new Signal();
  /** A full set has arrived, so missing dependencies will not come. */
  #complete = false;
  readonly fromManagers: Dependencies['fromManagers'];

  constructor(fromManagers?: Dependencies['fromManagers']) {
    this.fromManagers = fromManagers;
  }

  secret(id: string): AssignedSecret | undefined {
    return this.#secrets.get(id);
  }

  config(id: string): AssignedConfig | undefined {
    return this.#configs.get(id);
  }

  registryAuth(taskId: string): string | undefined {
    return this.#credentials.get(taskId);
  }

  apply(set: AssignmentSet): void {
    if (set.kind === 'full') {
      this.#credentials.clear();
      this.#secrets.clear();
      this.#configs.clear();
      this.#complete = true;
    }
    for (const secret of set.secrets) this.#secrets.set(secret.id, secret);
    for (const config of set.configs) this.#configs.set(config.id, config);
    for (const id of set.removedSecrets) this.#secrets.delete(id);
    for (const id of set.removedConfigs) this.#configs.delete(id);
    for (const { taskId, auth } of set.credentials ?? []) {
      if (auth === '') this.#credentials.delete(taskId);
      else this.#credentials.set(taskId, auth);
    }
    for (const id of set.removedTasks) this.#credentials.delete(id);
    this.#changed.notify();
  }

  /** Forgets all secrets, configs and credentials, once no task of this node needs them. */
  clear(): void {
    this.#secrets.clear();
    this.#configs.clear();
    this.#credentials.clear();
  }

  /** Waits for the first full set, but no longer than `limitMs`. */
  async fullSet(clock: Clock, limitMs: number, signal: AbortSignal): Promise<void> {
    let isLate = false;
    const cancel = clock.timer(limitMs, () => {
      isLate = true;
      this.#changed.notify();
    });
    await this.#changed.until(() => this.#complete || isLate, signal).finally(cancel);
    signal.throwIfAborted(); // the set may have ended the task
  }

  /**
   * Waits until the task's secrets and configs, or the first full set, have arrived. The controller
   * reports any still missing.
   */
  ready(task: AssignedTask, signal: AbortSignal): Promise<void> {
    const { Secrets = [], Configs = [] } = task.spec.ContainerSpec;
    const here = () =>
      Secrets.every((reference) => this.#secrets.has(reference.SecretID)) &&
      Configs.every((reference) => this.#configs.has(reference.ConfigID));
    return this.#changed.until(() => this.#complete || here(), signal);
  }
}
