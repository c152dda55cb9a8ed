const limitMs = 4000;

/**
 * How long a peer has sent nothing although this node keeps sending to it. Its connections are then
 * replaced: TCP waits twice as long after each lost packet, and would find a healed network late.
 */
export class Silence {
  #sinceMs: number | undefined;
  #sentMs = 0;

  /** Call it for each send. A pause between sends starts anew, since answers get no answers. */
  isTooLongAtSend(nowMs: number): boolean {
    if (this.#sinceMs === undefined || nowMs - this.#sentMs > limitMs) this.#sinceMs = nowMs;
    this.#sentMs = nowMs;
    return nowMs - this.#sinceMs > limitMs;
  }

  end(): void {
    this.#sinceMs = undefined;
  }
}
