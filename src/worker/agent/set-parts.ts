import type { AssignmentSet } from '../../model/messages/assignment.ts';

/** Collects the parts of a set of assignments or network records, and detects gaps. */
export class SetParts<Part extends Pick<AssignmentSet, 'kind' | 'appliesTo' | 'resultsIn' | 'more'>> {
  #version = 0;
  #parts: Part[] = [];

  /** The version of the last complete set, or 0 before the first of a session. */
  get version(): number {
    return this.#version;
  }

  /** Prepares for a new session, which starts with a full set. */
  reset(): void {
    this.#version = 0;
    this.#parts = [];
  }

  /** Adds a part. Returns all parts of the set if this one is its last. */
  add(part: Part): readonly Part[] | 'incomplete' | 'gap' {
    const [first] = this.#parts;
    if (first !== undefined && (first.kind !== part.kind || first.resultsIn !== part.resultsIn)) return 'gap';
    if (part.kind === 'incremental' && (this.#version === 0 || part.appliesTo !== this.#version)) return 'gap';
    this.#parts.push(part);
    if (part.more === true) return 'incomplete';
    this.#version = part.resultsIn;
    return this.#parts.splice(0);
  }
}
