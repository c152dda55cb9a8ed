/** Asks the nodes about files and ports for a transaction, which cannot wait for them itself. */

import { limitView, readLimit, seesVolume } from '../../../access/view.ts';
import { owns } from '../../../model/access.ts';
import type { NodeReply, VolumeQuestion } from '../../../model/messages/node-request.ts';
import type { PortFinding } from '../../../model/messages/ports.ts';
import type { Task } from '../../../model/objects.ts';
import type { ClusterView } from '../../../model/view.ts';
import { listRemoved, type RemovedService } from '../../../model/volumes/removed.ts';
import { getHostname } from '../../../tasks/name.ts';
import type { Sight } from '../../../volumes/checks/left-files.ts';
import { askUntilAnswered } from '../../node-checks.ts';
import type { Transaction } from '../../store/port.ts';
import type { ControlApiOptions } from '../context.ts';

/** The most questions of one request. A node that is not asked counts as silent. */
export const questionsMax = 2_000;
/** Leaves a write the time for its entry, within the ten seconds of a call between managers. */
const answersLimitMs = 6_000;
/** A task may get a node between two runs of a check, which raises a new question. */
const roundsMax = 3;

export type InquiryOptions = Pick<ControlApiOptions, 'store' | 'clock' | 'ask' | 'examinePort'>;

/**
 * The questions of one request to the nodes. A check's first run notes the questions and gets no
 * answers, `ask` sends them, and its next run has the answers.
 */
export class Inquiry {
  readonly #options: InquiryOptions;
  readonly #limitedTo: string | undefined;
  /** Each asks its node, and keeps the answer. */
  readonly #questions = new Map<string, () => Promise<unknown>>();
  readonly #findings = new Map<string, PortFinding | 'silent' | undefined>();
  readonly #replies = new Map<string, NodeReply | 'silent' | undefined>();
  /** Each with the name of its service, unless it concerns the whole write. */
  readonly #warnings = new Map<string, string | undefined>();
  #askedCount = 0;
  #rounds = 0;

  constructor(options: InquiryOptions, limitedTo: string | undefined) {
    this.#options = options;
    this.#limitedTo = limitedTo;
  }

  /**
   * Whether a look has lacked an answer that `ask` can bring. No round follows one with a silent
   * node, because that has used up the time.
   */
  get isOpen(): boolean {
    return this.#questions.size > this.#askedCount && this.#rounds < roundsMax && this.#warnings.size === 0;
  }

  get isLimited(): boolean {
    return this.#limitedTo !== undefined;
  }

  /** Returns what the caller may know of `whole`. A limited access sees only its own stacks. */
  see(whole: ClusterView): Sight {
    const id = this.#limitedTo;
    const mayKnow = ({ spec }: RemovedService): boolean => id === undefined || owns(readLimit(whole, id), spec);
    return {
      removed: listRemoved(whole.cluster()).filter(mayKnow),
      view: id === undefined ? whole : limitView(whole, id),
      seesVolume: (name) => id === undefined || seesVolume(whole, readLimit(whole, id), name),
      look: (nodeId, question) => {
        const key = JSON.stringify([nodeId, question]);
        this.#note(key, async () => this.#replies.set(key, await this.#askNode(nodeId, question)));
        const reply = this.#replies.get(key);
        if (reply !== 'silent') return reply ?? 'unknown';
        this.#warn(nodeId, 'it was not checked which files it has for the mounts of this service');
        return 'unknown';
      },
    };
  }

  /** Looks whether the task accepts connections on the port. */
  readonly examine = ({ id: taskId, nodeId, serviceName }: Task, port: number): PortFinding | 'unknown' => {
    const key = JSON.stringify([taskId, port]);
    const question = { taskId, ports: [port] };
    this.#note(key, async () => this.#findings.set(key, await this.#options.examinePort?.(nodeId, question)));
    const finding = this.#findings.get(key);
    if (finding !== 'silent') return finding ?? 'unknown';
    this.#warn(nodeId, `it was not checked whether ${serviceName} listens on its new port there`, serviceName);
    return 'unknown';
  };

  /** Names the silent nodes without which the checks of this service have gone on. */
  listWarnings(service: string): readonly string[] {
    return [...this.#warnings].flatMap(([text, about]) => ((about ?? service) === service ? text : []));
  }

  #warn(nodeId: string, consequence: string, service?: string): void {
    const hostname = getHostname(this.#options.store.view, nodeId);
    this.#warnings.set(`node ${hostname} does not answer, so ${consequence}`, service);
  }

  async #askNode(nodeId: string, question: VolumeQuestion): Promise<NodeReply | 'silent' | undefined> {
    const { store, clock, ask } = this.#options;
    if (ask === undefined || clock === undefined) return ask?.(nodeId, question);
    const limit = { nodeId, limitMs: answersLimitMs };
    return askUntilAnswered({ view: store.view, clock }, limit, () => ask(nodeId, question));
  }

  #note(key: string, ask: () => Promise<unknown>): void {
    if (this.#questions.size < questionsMax) this.#questions.set(key, ask);
  }

  /** Errors: `exhausted`. */
  async ask(): Promise<void> {
    const unasked = [...this.#questions.values()].slice(this.#askedCount);
    this.#askedCount = this.#questions.size;
    this.#rounds++;
    await Promise.all(unasked.map((ask) => ask()));
  }

  /**
   * Runs a transaction whose `build` calls `awaitAnswers` after its last look. If that abandons it,
   * this asks the nodes and runs it again. So a spec that fails its checks asks no node, and the
   * verdict is about the state that is written to.
   */
  async transact<T>(build: (tx: Transaction) => T): Promise<T> {
    for (;;) {
      try {
        return await this.#options.store.transact(build);
      } catch (error) {
        if (!(error instanceof Unanswered)) throw error;
      }
      await this.ask();
    }
  }

  /** Abandons the transaction of `transact` while the inquiry is open. */
  awaitAnswers(): void {
    if (this.isOpen) throw new Unanswered();
  }
}

class Unanswered extends Error {}
