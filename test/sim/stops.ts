/**
 * Checks that no task is stopped while another connected node still routes to it, unless the stop
 * was decided ten seconds ago or more. Observes the managers' messages and each node's applied
 * network state.
 */

import type { Duplex } from '../../src/lib/stream.ts';
import type { AgentMessage, AssignedTask, ManagerMessage } from '../../src/model/messages/assignment.ts';
import type { Node, Service } from '../../src/model/objects.ts';
import { routesOf } from '../../src/model/routes/routing.ts';
import { isTerminal, TaskState } from '../../src/model/task-state.ts';
import type { ChangeEvent } from '../../src/model/view.ts';
import { isHalting, isShuttingDown } from '../../src/tasks/halt.ts';
import type { ProcessClock } from './process-clock.ts';
import type { World } from './world.ts';

const limitMs = 10_000;

interface Watched {
  readonly host: string;
  readonly leader: ProcessClock;
  /** ms of the world's clock. */
  welcomedAt?: number;
}

export class Stops {
  readonly #world: World;
  readonly #open = new Set<Watched>();
  /** When the stop of each task was decided. */
  readonly #decided = new Map<string, number>();
  /** When each service lost its last published port, which withdrew its tasks as backends. */
  readonly #unpublished = new Map<string, number>();
  /** By host that shuts down: each step that it has announced, which withdrew more of its tasks. */
  readonly #halting = new Map<string, readonly { readonly node: Node; readonly at: number }[]>();
  /**
   * When each halted task was withdrawn. It stays withdrawn after its host is back, until it reports a start
   * before its stop is decided.
   */
  readonly #withdrawn = new Map<string, number>();
  /** Tasks whose stop was sent. It is sent again whenever their node opens a session. */
  readonly #letGo = new Set<string>();
  /** Tasks that their own host has stopped for a shutdown. A manager's stop takes nothing more. */
  readonly #halted = new Set<string>();
  /** The number of stops sent for current or recent backends. */
  checked = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Call once per commit. */
  committed(events: readonly ChangeEvent[]): void {
    for (const event of events) {
      if (event.table === 'service') this.#service(event.before, event.after);
      if (event.table === 'node' && event.after !== undefined) this.#node(event.after);
      if (event.table !== 'task') continue;
      const { before, after } = event;
      const haltingAt = after && this.#findTurn(after.id, after.nodeId);
      if (after?.status.halted === true) {
        if (haltingAt !== undefined) this.#withdrawn.set(after.id, haltingAt);
      } else if (!this.#decided.has(after?.id ?? '')) this.#withdrawn.delete(before?.id ?? '');
      if (after === undefined) this.#decided.delete(before?.id ?? '');
      else if (after.desired > TaskState.complete && !this.#decided.has(after.id))
        this.#decided.set(after.id, this.#world.clock.monotonic());
    }
  }

  #node(node: Node): void {
    const step = { node, at: this.#world.clock.monotonic() };
    if (isShuttingDown(node)) this.#halting.set(node.id, [...(this.#halting.get(node.id) ?? []), step]);
    else this.#halting.delete(node.id);
  }

  /** Finds when the shutdown of its host withdrew the task. */
  #findTurn(id: string, nodeId: string): number | undefined {
    return this.#halting.get(nodeId)?.find(({ node }) => isHalting({ id }, node))?.at;
  }

  #service(before: Service | undefined, after: Service | undefined): void {
    const id = after?.id ?? before?.id ?? '';
    if (isPublished(after)) this.#unpublished.delete(id);
    else if (isPublished(before)) this.#unpublished.set(id, this.#world.clock.monotonic());
  }

  /** Call when an agent halts a container, and when it starts one. */
  setHalted(taskId: string, isHalted: boolean): void {
    if (isHalted) this.#halted.add(taskId);
    else this.#halted.delete(taskId);
  }

  /** The manager's end of a session. */
  watch(
    stream: Duplex<ManagerMessage, AgentMessage>,
    host: string,
    leader: ProcessClock,
  ): Duplex<ManagerMessage, AgentMessage> {
    const watched: Watched = { host, leader };
    const ended = () => void this.#open.delete(watched);
    this.#open.add(watched);
    return {
      send: (message) => {
        if (message.kind === 'welcome') watched.welcomedAt ??= this.#world.clock.monotonic();
        if (message.kind === 'assignments') for (const task of message.set.tasks) this.#told(task, leader);
        return stream.send(message);
      },
      onMessage: (handle) => stream.onMessage(handle),
      onClose: (handle) =>
        stream.onClose((error) => {
          ended();
          handle(error);
        }),
      close: (error) => {
        ended();
        stream.close(error);
      },
    };
  }

  #told({ id, nodeId, serviceId, desired, status, attachments }: AssignedTask, leader: ProcessClock): void {
    if (desired <= TaskState.complete || isTerminal(status.state) || this.#letGo.has(id)) return;
    this.#letGo.add(id);
    if (this.#halted.has(id)) return;
    // Only a node that has missed the shutdown still routes to it. A wait for that node would let
    // the returning host start a task that has been replaced.
    if (status.halted === true) return;
    // Its own node has sent the stop signal already.
    if (status.unhealthy === true) return;
    const world = this.#world;
    // Only the managers before a restore knew that it runs.
    if (status.state < TaskState.running && Number.isFinite(world.msSinceRecovery)) return;
    const unpublishedAt = this.#unpublished.get(serviceId) ?? Number.POSITIVE_INFINITY;
    const haltingAt = this.#withdrawn.get(id) ?? this.#findTurn(id, nodeId) ?? Number.POSITIVE_INFINITY;
    const since = Math.min(this.#decided.get(id) ?? 0, unpublishedAt, haltingAt);
    const now = world.clock.monotonic();
    const sinceMs = now - since;
    if (sinceMs >= limitMs) return;
    this.checked += 1;
    for (const session of this.#open) {
      const agent = world.agents.find(({ name }) => name === session.host);
      // The stop may have been released just before a node registered. That node's first message
      // then withdraws the task.
      const isKnown = session.leader === leader && (session.welcomedAt ?? now) < now;
      if (session.host === nodeId || !isKnown || agent === undefined) continue;
      // A returning node learns from its first message that the port is gone. Clients of that port
      // have no guarantee.
      if ((attachments ?? []).length === 0 && (session.welcomedAt ?? now) > unpublishedAt) continue;
      if (agent.executor.networks?.state.tasks.get(id)?.active === true)
        world.fail(`task ${id} is told to stop after ${sinceMs} ms, and ${session.host} leads clients to it`);
    }
  }
}

function isPublished(service: Service | undefined): boolean {
  if (service !== undefined && routesOf(service.spec).some(({ port }) => port !== undefined)) return true;
  return (service?.endpoint?.ports ?? []).some(({ PublishMode }) => PublishMode !== 'host');
}
