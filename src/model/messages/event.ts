/** Events: what happened in the cluster, and who caused it. See `design/events.md`. */

/** Docker's clients get events of these types. The others need a filter that names them. */
export const dockerEventTypes = ['node', 'service', 'network', 'secret', 'config', 'volume', 'container'] as const;
export const eventTypes = [...dockerEventTypes, 'task', 'access', 'cluster', 'certificate', 'image'] as const;
export type EventType = (typeof eventTypes)[number];

export interface ClusterEvent {
  readonly type: EventType;
  readonly action: string;
  /** The object's id. */
  readonly id: string;
  /** By the leader's clock, ms since the epoch. */
  readonly at: number;
  /** `name`, `by` (see `Origin`), and what changed. */
  readonly attributes: Readonly<Record<string, string>>;
}

/** A user's action that changes no object, so that its entry has to describe it. */
export interface AuditRecord extends Pick<ClusterEvent, 'action' | 'id' | 'attributes'> {
  /** Absent: the action is in a container. */
  readonly type?: 'volume';
}

/** Why an entry of the log was written. The origin has no effect on the state. */
export interface Origin {
  /** `socket[:USER]@HOST`, `access:NAME`, or a part of the leader such as `scheduler`. */
  readonly by: string;
  readonly record?: AuditRecord;
}

export interface EventQuery {
  /** Ms since the epoch; 0 = all. */
  readonly since: number;
  readonly newestFirst: boolean;
}

/** A `listen` and a `read` in the same turn together give every event exactly once. */
export interface EventSource {
  /** Calls `handle` with each later event. Returns the function that unsubscribes. */
  listen(handle: (event: ClusterEvent) => void): () => void;
  /** Reads the kept events up to this call, in batches. Errors: those of the disk. */
  read(query: EventQuery): AsyncIterable<readonly ClusterEvent[]>;
}

/** The HTTP header in which a client of the unix socket names its user. */
export const userHeader = 'x-tscluster-user';
export const userPattern = /^[\w.@-]{1,64}$/;
