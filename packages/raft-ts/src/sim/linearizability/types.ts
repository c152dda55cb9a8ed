/** What a client saw of one operation. */
export interface Operation<Input, Output> {
  /** The calling client, for reports only: `call` and `return` alone determine the order. */
  readonly process: number;
  readonly input: Input;
  /** Undefined where the outcome is unknown. */
  readonly output: Output | undefined;
  /** When the operation was called, in any unit that only grows. */
  readonly call: number;
  /**
   * When the operation was answered. `Infinity` means that the outcome is unknown: the operation
   * may take effect at any time after `call`, or never.
   */
  readonly return: number;
}

/**
 * The specification: what one object, used by one client at a time, would do. Must be
 * deterministic.
 */
export interface Model<State, Input, Output> {
  readonly init: State;
  /**
   * Returns whether `output` is what `input` gives in `state`, and the state after the operation.
   * Never changes `state` itself. An `output` of undefined is an unknown outcome, which always
   * matches.
   */
  step(state: State, input: Input, output: Output | undefined): { readonly ok: boolean; readonly state: State };
  /**
   * Returns the key of the object that an operation concerns. Each object begins at `init`, and is
   * judged separately.
   */
  key?(input: Input): string;
  /**
   * Returns a value that is the same for two states exactly when they are equal. The default is the
   * state itself if it is a primitive value, else its JSON.
   */
  hash?(state: State): string | number;
  /**
   * Whether an operation never changes any state, such as a read. This changes no verdict, but
   * saves most of the search.
   */
  readOnly?(input: Input, output: Output | undefined): boolean;
  /** Describes an operation for the explanation. */
  describe?(input: Input, output: Output | undefined): string;
}

/** The result of a check. `unknown` means that the allowed steps did not suffice. */
export type Verdict = 'linearizable' | 'not-linearizable' | 'unknown';

/** The operations of one key. */
export interface Part<Input, Output> {
  readonly key: string;
  readonly verdict: Verdict;
  /**
   * A valid order of the operations; if there is none, the longest valid beginning that the search
   * found.
   */
  readonly order: readonly Operation<Input, Output>[];
  /** Where `order` ends and why nothing can follow, for people; empty if linearizable. */
  readonly explanation: string;
}

/** What `checkLinearizable` found. */
export interface Linearizability<Input, Output> {
  /**
   * `not-linearizable` if any part is not linearizable. Otherwise `unknown` if `maxSteps` did not
   * suffice for some part.
   */
  readonly verdict: Verdict;
  readonly parts: readonly Part<Input, Output>[];
  /** The number of calls of `Model.step`. */
  readonly steps: number;
  /** Explanations of all parts that have one. */
  readonly explanation: string;
}
