import type { Node } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import type { ReportedVolume } from '../../model/volumes/volume.ts';
import type { Assignments } from './assignments.ts';
import type { Session } from './session.ts';

/** A node with a session: what it has been sent, and what may have changed since. */
export class RegisteredNode {
  readonly session: Session;
  readonly #assignments: Assignments;
  readonly #changedTasks = new Set<string>();
  #haveClaimsChanged = false;
  #role: Node['role'];
  /** The period that the node was sent last. */
  heartbeatMs: number;
  /** The node has said that its host shuts down. The store may not say so yet. */
  isShuttingDown = false;
  /** The ids, joined, of the tasks that the last `withdrawn` has left out. */
  lastExcepted: string | undefined;
  /** The node's latest report of volumes, while the report waits for its turn to be stored. */
  unwrittenVolumes: readonly ReportedVolume[] | undefined;

  constructor(
    session: Session,
    options: { readonly assignments: Assignments; readonly role: Node['role']; readonly heartbeatMs: number },
  ) {
    this.session = session;
    this.#assignments = options.assignments;
    this.#role = options.role;
    this.heartbeatMs = options.heartbeatMs;
  }

  taskChanged(taskId: string): void {
    this.#changedTasks.add(taskId);
  }

  /** Marks the tasks of this service and of its dependants. Returns false if there is none. */
  dependenciesChanged(serviceName: string): boolean {
    const taskIds = [...this.#assignments.listDownstream(serviceName)];
    for (const taskId of taskIds) this.taskChanged(taskId);
    return taskIds.length > 0;
  }

  claimsChanged(): void {
    this.#haveClaimsChanged = true;
  }

  sendEverything(view: ClusterView): void {
    for (const set of this.#assignments.full(view)) this.session.send({ kind: 'assignments', set });
  }

  sendChanges(view: ClusterView): void {
    const role = view.get('node', this.session.nodeId)?.role;
    if (role !== undefined && role !== this.#role) {
      this.#role = role;
      this.session.send({ kind: 'role', role });
    }
    const taskIds = [...this.#changedTasks];
    this.#changedTasks.clear();
    const sets = this.#assignments.incremental(view, taskIds, this.#haveClaimsChanged);
    this.#haveClaimsChanged = false;
    for (const set of sets) this.session.send({ kind: 'assignments', set });
  }
}
