/** The subscribers of one kind of event. They are called synchronously, in order. */
export class Listeners<Args extends readonly unknown[] = []> {
  /** Replaced, never modified: a listener may subscribe or unsubscribe during `emit`. */
  #entries: readonly { readonly listener: (...args: Args) => void }[] = [];

  /** Returns the function that ends this subscription. */
  readonly add = (listener: (...args: Args) => void): (() => void) => {
    const entry = { listener };
    this.#entries = [...this.#entries, entry];
    return () => {
      this.#entries = this.#entries.filter((other) => other !== entry);
    };
  };

  emit(...args: Args): void {
    for (const { listener } of this.#entries) listener(...args);
  }
}
