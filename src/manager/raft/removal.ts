import { Listeners } from '../../lib/listeners.ts';
/** Notices when the group removes this member, and calls its handlers. */
export class Removal {
  readonly #handlers = new Listeners();
  #wasMember = false;
  #isRemoved = false;

  /** Whether the member was removed, and not added again under the same id. */
  get isRemoved(): boolean {
    return this.#isRemoved;
  }

  onRemoved(handle: () => void): () => void {
    return this.#handlers.add(handle);
  }

  /** Notes whether this node is still a member. Call it after each applied configuration change. */
  update(isMember: boolean): void {
    const isRemovedNow = this.#wasMember && !isMember;
    this.#wasMember = isMember;
    this.#isRemoved = !isMember && (isRemovedNow || this.#isRemoved);
    if (isRemovedNow) this.#handlers.emit();
  }
}
