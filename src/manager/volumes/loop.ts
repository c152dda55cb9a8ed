/** Begins the moves that pending tasks and drains ask for, and takes every move to its end. */
import { newId } from '../../lib/ids.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import type { NodeRequest } from '../../model/messages/node-request.ts';
import type { Node } from '../../model/objects.ts';
import type { ChangeEvent } from '../../model/view.ts';
import { hasEnded, type Move } from '../../model/volumes/move.ts';
import { ClusterIndex, decidePlacement, listIdleCopies, planLeaving } from '../../scheduler/index.ts';
import { awaitsMove } from '../../tasks/task.ts';
import { describeMove, findReported, listActiveMoves, usesAny } from '../../volumes/moves.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { Store, Transaction } from '../store/port.ts';
import { askToLeave } from '../writes/leave.ts';
import { beginMove, updateClaimsAfterMove } from '../writes/moves.ts';
import { decideMove, keepsTask, listForgottenMoves } from './decide.ts';
import { PhaseRunner, type PhaseRunnerOptions } from './phase-runner.ts';

export interface MoverOptions extends Omit<PhaseRunnerOptions, 'view'> {
  readonly store: Store;
  readonly random: Random;
  readonly log: Log;
  readonly ask: (nodeId: string, request: NodeRequest) => Promise<unknown>;
}

/**
 * The most moves that copy while their tasks run. More moves would only share the leader's network.
 */
const copyingMax = 2;
/**
 * How often the moves that no task asks for are planned again. Whether an idle volume can move
 * depends on other tasks, and on the time since a failure.
 */
const replanMs = 10_000;
const progressMs = 2_000;
/**
 * How long an ended move stays in the store, so that clients can read its end and further attempts
 * keep their distance.
 */
const retentionMs = 3_600_000;
const retainedMax = 200;

export class Mover extends CommitLoop {
  readonly #options: MoverOptions;
  /** The runners of the present phases, by the id of the move. */
  readonly #runners = new Map<string, PhaseRunner>();
  /** Ids of the tasks that wait for a move. */
  readonly #waitingTasks = new Set<string>();
  /** Failed moves whose target was asked to delete what it had received. */
  readonly #cleaned = new Set<string>();
  /** Ids of the nodes that are drained and have claims, or have a partial copy. */
  readonly #nodesToPlan = new Set<string>();
  /** When the volumes of `#nodesToPlan` are looked at next, by the monotonic clock. */
  #replanAt = 0;
  #isBusy = false;

  constructor(options: MoverOptions) {
    super({
      ...options,
      name: 'mover',
      doing: 'moving volumes',
      record: (events) => this.#record(events),
      markAll: () => this.#markAll(),
      run: () => this.#run(),
    });
    this.#options = options;
  }

  override async stop(): Promise<void> {
    await super.stop();
    for (const runner of this.#runners.values()) runner.cancel();
  }

  #markAll(): readonly undefined[] {
    for (const task of this.#options.store.view.list('task')) if (awaitsMove(task)) this.#waitingTasks.add(task.id);
    for (const node of this.#options.store.view.list('node'))
      if (mayNeedUnaskedMove(node)) this.#nodesToPlan.add(node.id);
    return [];
  }

  #record(events: readonly ChangeEvent[]): boolean {
    for (const { table, before, after } of events) {
      if (table === 'task' && after !== undefined && awaitsMove(after)) this.#waitingTasks.add(after.id);
      if (table === 'move' || (table === 'node' && this.#options.store.view.count('move') > 0)) this.#isBusy = true;
      // The node may be the source of a forgotten move, whose target has reported before.
      if (table === 'node' && before?.isUnreported === true) this.#replanAt = 0;
      if (table === 'node' && after !== undefined && mayNeedUnaskedMove(after)) {
        this.#nodesToPlan.add(after.id);
        this.#replanAt = 0;
        this.#isBusy = true;
      }
    }
    return this.#isBusy || this.#waitingTasks.size > 0;
  }

  async #run(): Promise<void> {
    const { store, clock } = this.#options;
    const { view } = store;
    for (const id of [...this.#waitingTasks]) await this.#write((tx) => this.#begin(tx, id));
    if (clock.monotonic() >= this.#replanAt) {
      this.#replanAt = clock.monotonic() + replanMs;
      for (const id of [...this.#nodesToPlan]) await this.#write((tx) => this.#beginUnasked(tx, id));
    }
    for (const { id } of listActiveMoves(view)) await this.#write((tx) => this.#step(tx, id));
    if (this.isStopped) return;
    this.#assignRunners();
    const ended = [...view.list('move')].filter((move) => hasEnded(move.phase) && !keepsTask(view, move));
    for (const move of view.list('move')) if (move.phase === 'failed') this.#clean(move);
    for (const [at, move] of ended.entries()) {
      if (at >= ended.length - retainedMax && clock.now() < move.meta.updatedAt + retentionMs) continue;
      await this.#write((tx) => tx.remove('move', move.id));
      this.#cleaned.delete(move.id);
    }
    this.#isBusy = listActiveMoves(view).length > 0;
    const expiry = ended[0] && ended[0].meta.updatedAt + retentionMs;
    this.wakeAt(
      this.#isBusy || this.#waitingTasks.size + this.#nodesToPlan.size > 0 ? clock.now() + progressMs : expiry,
    );
  }

  async #write(build: (tx: Transaction) => void): Promise<void> {
    if (!this.isStopped) await this.#options.store.transact(build);
  }

  /** Begins the move that a waiting task needs, if one is possible. */
  #begin(tx: Transaction, taskId: string): void {
    const task = tx.get('task', taskId);
    if (task === undefined || !awaitsMove(task)) return void this.#waitingTasks.delete(taskId);
    if (listActiveMoves(tx).some(({ volumes }) => usesAny(task, volumes))) return;
    const index = ClusterIndex.of(tx.list('node'), tx.list('task'), tx.now);
    const spec = tx.get('service', task.serviceId)?.spec;
    const neededMove = decidePlacement(task, { view: tx, index, now: tx.now, spec }).wait?.neededMove;
    if (neededMove !== undefined) beginMove(tx, { ...neededMove, id: newId(this.#options.random), isAutomatic: true });
  }

  /** Begins the node's moves that no task asks for: forgotten ones, and those of a drain. */
  #beginUnasked(tx: Transaction, nodeId: string): void {
    const node = tx.get('node', nodeId);
    if (node === undefined || !mayNeedUnaskedMove(node)) return void this.#nodesToPlan.delete(nodeId);
    for (const move of listForgottenMoves(tx, node)) {
      const known = tx.get('move', move.id);
      if (known === undefined) tx.create('move', move);
      else if (hasEnded(known.phase)) tx.update('move', move);
    }
    const idle = node.spec.Availability === 'drain' && node.status.state === 'ready' ? listIdleCopies(tx, node) : [];
    if (idle.length === 0) return;
    const index = ClusterIndex.of(tx.list('node'), tx.list('task'), tx.now);
    for (const { volume } of idle) {
      const plan = planLeaving({ view: tx, index, now: tx.now }, node, [volume]);
      if (!('refusal' in plan)) beginMove(tx, { ...plan, id: newId(this.#options.random), isAutomatic: true });
    }
  }

  /** Decides a move's next step, and stores it. */
  #step(tx: Transaction, id: string): void {
    const before = tx.get('move', id);
    if (before === undefined || hasEnded(before.phase)) return;
    const runner = this.#findRunner(before);
    const { move, tasks = [], leaving = [] } = decideMove(tx, before, runner?.outcome, tx.now);
    for (const task of tasks) tx.update('task', task);
    for (const task of leaving) askToLeave(tx, task, { reason: 'volume' });
    const progress = before.phase === 'copying' ? runner?.progress : undefined;
    const isNews = progress !== undefined && progress.sentBytes > (before.progress?.sentBytes ?? 0);
    if (move !== undefined || (isNews && Math.abs(tx.now - before.meta.updatedAt) >= progressMs))
      tx.update('move', { ...(move ?? before), ...(isNews && { progress }) });
    if (move !== undefined && hasEnded(move.phase)) updateClaimsAfterMove(tx, move);
  }

  #findRunner({ id, phase }: Move): PhaseRunner | undefined {
    const runner = this.#runners.get(id);
    return runner?.move.phase === phase ? runner : undefined;
  }

  /** Starts a runner for each phase that the nodes have to carry out, and cancels all others. */
  #assignRunners(): void {
    const { store, clock, log } = this.#options;
    const { view } = store;
    const due = listActiveMoves(view).filter((move) => decideMove(view, move, undefined, clock.now()).works);
    const queued = due.filter(({ phase }) => phase === 'copying').slice(copyingMax);
    const wanted = due.filter((move) => !queued.includes(move));
    for (const [id, runner] of this.#runners) {
      if (wanted.some((move) => this.#findRunner(move) === runner)) continue;
      runner.cancel();
      this.#runners.delete(id);
    }
    for (const move of wanted.filter(({ id }) => !this.#runners.has(id))) {
      const runner = new PhaseRunner({ ...this.#options, view }, move);
      this.#runners.set(move.id, runner);
      log.info(describeMove(view, move));
      void runner.run().then(() => this.trigger());
    }
  }

  /**
   * Asks the target of a failed move to delete what it has received, but only while the source has
   * the data. `volume prune` removes what is left.
   */
  #clean({ id, volumes, from, to }: Move): void {
    const { store, ask } = this.#options;
    const [source, target] = [store.view.get('node', from), store.view.get('node', to)];
    if (this.#cleaned.has(id) || target?.status.state !== 'ready') return;
    for (const name of volumes) {
      const [original, mark] = [findReported(source, name), findReported(target, name)?.mark];
      const isAtHand = source?.status.state === 'ready' && original && !original.mark && !source.isUnreported;
      if (mark?.moveId !== id || !isAtHand) continue;
      this.#cleaned.add(id);
      const askLater = (): boolean => this.#cleaned.delete(id);
      ask(to, { kind: 'removeVolume', name, moveId: id, keepsOld: true }).then(
        (reply) => reply ?? askLater(),
        askLater,
      );
    }
  }
}

/** Whether the node may need a move that no task asks for. */
function mayNeedUnaskedMove({ spec, claims, volumes = [] }: Node): boolean {
  const mayHaveOwners = claims !== undefined || volumes.some(({ stamp, mark }) => stamp && !mark);
  return (spec.Availability === 'drain' && mayHaveOwners) || volumes.some(({ mark }) => mark?.state === 'partial');
}
