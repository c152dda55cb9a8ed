import type { Cluster, Config, Network, Node, Secret, Service, TableName, Tables, Task } from './objects.ts';

/**
 * What services are found by. The key of `dependency` is the lower-case name of a service that they
 * depend on. That of `port` is a published port such as `tcp/80`, that of `host` the host of a
 * route, and that of `history` the stack whose history they keep. The key of `template` is the type
 * of a mount whose source is a template. `data` has those with data, by `listKinKeys`. `waiting`
 * has those with a waiting write, by `any`, `after:NAME` of each awaited service, and `uses:KEY`
 * with the ids of its secrets, configs and networks and the names of its volumes.
 */
export type ServiceIndex = 'dependency' | 'port' | 'host' | 'history' | 'data' | 'template' | 'waiting';

/**
 * Reads the cluster's state. Values that are read between two awaits are consistent. After an
 * await, read again. Objects are frozen.
 */
export interface ClusterView {
  /**
   * The view of the whole cluster, set if this view hides other stacks. Use it only for sums and
   * for yes-or-no questions, such as a node's free memory, which would be wrong without the other
   * stacks. No name from it may reach an answer.
   */
  readonly whole?: ClusterView;
  /** Raft index of the last change applied. */
  readonly version: number;
  /** When the newest object was written, ms since the epoch. */
  readonly changedAt: number;
  get<T extends TableName>(table: T, id: string): Tables[T] | undefined;
  /** Objects in order of creation. */
  list<T extends TableName>(table: T): Iterable<Tables[T]>;
  count(table: TableName): number;
  /** The single cluster object; undefined before `init`. */
  cluster(): Cluster | undefined;
  /** Names are unique without regard to case within services, secrets, configs and networks. */
  serviceByName(name: string): Service | undefined;
  secretByName(name: string): Secret | undefined;
  configByName(name: string): Config | undefined;
  /** All versions of a name, the current one included. */
  versionsOf(kind: 'secret' | 'config', name: string): readonly (Secret | Config)[];
  networkByName(name: string): Network | undefined;
  tasksOfService(serviceId: string): Iterable<Task>;
  tasksOfNode(nodeId: string): Iterable<Task>;
  /** All tasks of a numbered slot, oldest first. */
  tasksOfSlot(serviceId: string, slot: number): readonly Task[];
  /** Services with this stack label. */
  servicesOfStack(name: string): Iterable<Service>;
  servicesBy(index: ServiceIndex, key: string): Iterable<Service>;
  servicesUsingSecret(secretId: string): Iterable<Service>;
  servicesUsingConfig(configId: string): Iterable<Service>;
  /** Services with a mount of this source. Templates are not expanded. */
  servicesUsingVolume(name: string): Iterable<Service>;
  /** Services whose spec names the network. */
  servicesUsingNetwork(networkId: string): Iterable<Service>;
  /** Tasks whose spec names the network, including ended ones. */
  tasksUsingNetwork(networkId: string): Iterable<Task>;
  nodesByHostname(hostname: string): readonly Node[];
  /** Nodes that have a claim of this volume, or have reported a folder of it. */
  nodesWithVolume(name: string): Iterable<Node>;
  /** Nodes that have not reported their volumes since a recovery. */
  unreportedNodes(): readonly Node[];
  /** Ids of `table` that start with `prefix`, at most `limit`. */
  idsByPrefix(table: TableName, prefix: string, limit: number): readonly string[];
}

/**
 * One write. `expected` is the version that was read (0 for create). If the object has another
 * version when the entry is applied, the whole transaction is refused.
 */
export type Change = { [T in TableName]: TableChange<T> }[TableName];

export interface TableChange<T extends TableName> {
  readonly table: T;
  readonly action: 'create' | 'update' | 'remove';
  readonly id: string;
  readonly expected: number;
  /**
   * For a new task: the newest task of its slot ('' = none). If the slot's newest task is another
   * one when the entry is applied, the whole transaction is refused.
   */
  readonly newest?: string;
  /** The store sets version and times in `meta`. Absent for remove. */
  readonly object?: Omit<Tables[T], 'meta'>;
}

/** What subscribers see: the state before and after. */
export type ChangeEvent = { [T in TableName]: TableEvent<T> }[TableName];

export interface TableEvent<T extends TableName> {
  readonly table: T;
  readonly before?: Tables[T];
  readonly after?: Tables[T];
}
