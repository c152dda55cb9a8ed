const limitMs = 4000;

/**
 * How long a peer has sent nothing although this node keeps sending to it. Its connections are then
 * replaced: TCP waits twice as long after each lost packet, and would find a healed network late.
 */
export class Silence {
  #sinceMs: number | undefined;
  #sentMs = 0;

  /**
   * Records a send, and returns whether the peer has been silent for too long. Call this for each
   * send. After a pause between sends the count starts anew, since a message that is itself an
   * answer gets no answer.
   */
  isTooLongAtSend(nowMs: number): boolean {
    if (this.#sinceMs === undefined || nowMs - this.#sentMs > limitMs) this.#sinceMs = nowMs;
    this.#sentMs = nowMs;
    return nowMs - this.#sinceMs > limitMs;
  }

  end(): void {
    this.#sinceMs = undefined;
  }
}
