import type { NodeId, Role, Term } from '../core/types.ts';

/** A node's role, term and leader. `leader` is 0 when none is known. */
export interface NodeState {
  readonly role: Role;
  readonly term: Term;
  readonly leader: NodeId | 0;
}

/**
 * Notifies the host of changes of role, term and leader, and of the fault that stopped the node.
 */
export class Observers {
  #state: NodeState;
  #fault: Error | undefined;
  readonly #stateHandlers = new Set<(state: NodeState) => void>();
  readonly #faultHandlers: ((fault: Error) => void)[] = [];

  constructor(state: NodeState) {
    this.#state = state;
  }

  get state(): NodeState {
    return this.#state;
  }

  get fault(): Error | undefined {
    return this.#fault;
  }

  onState(handle: (state: NodeState) => void): () => void {
    this.#stateHandlers.add(handle);
    handle(this.#state);
    return () => void this.#stateHandlers.delete(handle);
  }

  onFault(handle: (fault: Error) => void): void {
    if (this.#fault !== undefined) handle(this.#fault);
    else this.#faultHandlers.push(handle);
  }

  changed(state: NodeState): void {
    this.#state = state;
    for (const handle of this.#stateHandlers) handle(state);
  }

  /**
   * Records the fault, and tells the handlers. `stop` runs first, so that the handlers find a node
   * that has stopped.
   */
  failed(fault: Error, stop: () => void): void {
    this.#fault = fault;
    stop();
    for (const handle of this.#faultHandlers) handle(fault);
  }
}
