/** What one client has done on one route of `tscluster dev`, for the limits of a real proxy. */
import { wrongPasswordsMax } from '../model/routes/proxy.ts';

export class Visits {
  #minute = 0;
  #requests = 0;
  readonly #wrongPasswords = new Set<string>();
  #hasLoggedIn = false;

  /**
   * Counts a request at `now`, in ms since the epoch. Returns the seconds until the client may ask
   * again, or 0 if this request passes.
   */
  admit(now: number, rate: number | undefined, hasPassword: boolean): number {
    const second = Math.floor(now / 1000);
    const minute = Math.floor(second / 60);
    if (minute !== this.#minute) {
      this.#minute = minute;
      this.#requests = 0;
      this.#wrongPasswords.clear();
    }
    this.#requests++;
    const isGuessing = hasPassword && !this.#hasLoggedIn && this.#wrongPasswords.size >= wrongPasswordsMax;
    return isGuessing || this.#requests > (rate ?? Infinity) ? 60 - (second % 60) : 0;
  }

  /** Whether the header `Authorization` has one of a route's `credentials`. Notes the attempt. */
  logIn(credentials: string, header: string | undefined): boolean {
    if (header === undefined) return false;
    const isRight = credentials !== '' && credentials.split(',').some((user) => header === `Basic ${user}`);
    if (isRight) this.#hasLoggedIn = true;
    else if (!this.#hasLoggedIn) this.#wrongPasswords.add(header);
    return isRight;
  }
}
