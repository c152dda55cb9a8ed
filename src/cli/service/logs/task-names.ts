/** Provides the left column of a log's lines, such as `web.1.ik2gw0gkkjfg@host`. */
import type { Client, Filters } from '../../../client/index.ts';
import { inParts } from '../../../client/request.ts';
import { BoundedCache } from '../../../lib/bounded-cache.ts';
import { displayName } from '../../../tasks/name.ts';
import { nodeName } from '../../output/tasks.ts';
import { shortId } from '../../output/text.ts';
import { readTask } from '../../read-task.ts';

/** The ids that the details of a line name. */
export interface Origin {
  readonly task: string;
  readonly node: string;
  readonly service: string;
  /** The slot of a task that the history has dropped. */
  readonly slot: string | undefined;
}

interface NameOptions {
  readonly resolve: boolean;
  /** False after `--no-task-ids`. */
  readonly taskIds: boolean;
  readonly trunc: boolean;
}

type Kind = 'task' | 'service' | 'node';

const namesMax = 100_000;

function createCache(): BoundedCache<string, string> {
  return new BoundedCache(namesMax);
}

export class TaskNames {
  readonly #client: Client;
  readonly #options: NameOptions;
  /** The names by id. Empty: the object was not found. */
  readonly #names = { task: createCache(), service: createCache(), node: createCache() };
  #scope: Filters | undefined;
  #width = 0;

  /** `scope` selects the tasks whose lines may come. */
  constructor(client: Client, options: NameOptions, scope: Filters | undefined) {
    this.#client = client;
    this.#options = options;
    this.#scope = scope;
  }

  /** The length of the longest name so far. */
  get width(): number {
    return this.#width;
  }

  /**
   * Looks up the names that these origins need. The first call also takes all tasks of the scope,
   * so only a task that begins later costs another request.
   */
  async learn(origins: readonly Origin[]): Promise<void> {
    if (!this.#options.resolve || origins.length === 0) return;
    const { tasks, services, nodes } = this.#client;
    const inScope = this.#scope === undefined ? [] : await tasks.list(this.#scope).catch(() => []);
    this.#scope = undefined;
    const listed = new Set(inScope.map(({ ID }) => ID));
    const others = origins.flatMap(({ task, slot }) => (slot !== undefined || listed.has(task) ? [] : task));
    const serviceIds = [...origins.map(({ service }) => service), ...inScope.map(({ ServiceID }) => ServiceID)];
    const nodeIds = [...origins.map(({ node }) => node), ...inScope.map(({ NodeID = '' }) => NodeID)];
    const [later, foundServices, foundNodes] = await Promise.all([
      this.#listUnknown('task', others, (id) => tasks.list({ id })),
      this.#listUnknown('service', serviceIds, (id) => services.list({ id })),
      this.#listUnknown('node', nodeIds, (id) => nodes.list({ id })),
    ]);
    for (const { ID, Spec } of foundServices) this.#names.service.set(ID, Spec.Name);
    for (const node of foundNodes) this.#names.node.set(node.ID, nodeName(node));
    for (const task of [...inScope, ...later]) {
      const serviceName = this.#nameOrId('service', task.ServiceID);
      this.#names.task.set(task.ID, displayName({ ...readTask(task), serviceName }, undefined));
    }
  }

  /** Formats an origin that `learn` has seen. Removed objects are shown by id. */
  format({ task, node, service, slot }: Origin): string {
    const { resolve, taskIds } = this.#options;
    const name =
      this.#names.task.get(task) || `${this.#nameOrId('service', service)}${slot === undefined ? '' : `.${slot}`}`;
    const head = resolve ? `${name}${taskIds ? `.${this.#cut(task)}` : ''}` : this.#cut(task);
    const text = `${head}@${this.#nameOrId('node', node)}`;
    this.#width = Math.max(this.#width, text.length);
    return text.padEnd(this.#width);
  }

  /** Lists the objects that nobody has asked for yet. A failure must not end the log. */
  #listUnknown<T>(
    kind: Kind,
    ids: readonly string[],
    list: (ids: readonly string[]) => Promise<T[]>,
  ): Promise<readonly T[]> {
    const unknown = ids.filter((id) => id !== '' && this.#names[kind].get(id) === undefined);
    for (const id of unknown) this.#names[kind].set(id, '');
    return inParts(unknown, list).catch(() => []);
  }

  #nameOrId(kind: Kind, id: string): string {
    return this.#names[kind].get(id) || this.#cut(id);
  }

  #cut(id: string): string {
    return this.#options.trunc ? shortId(id) : id;
  }
}
