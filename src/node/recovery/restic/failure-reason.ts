/** Keeps the reason out of all that restic writes to its standard error. Pure. */

import { hideCredentials, type ResticEnv } from '../../../model/backups/restic-env.ts';

/** Beside the first, which often has the cause. */
const lastLinesMax = 3;
const charsMax = 400;
/** A frame of a Go stack is two lines: a function with its package, and a place in a file. */
const frame = /^([\w./%-]+\.[\w.()*[\]-]+|\S+\.(go|s):\d+( \+0x[\da-f]+)?)$/;

export class Complaints {
  readonly #env: ResticEnv;
  readonly #lines: string[] = [];

  constructor(env: ResticEnv) {
    this.#env = env;
  }

  /** Returns restic's complaints without credentials, or '' if it had none. */
  get text(): string {
    return this.#lines.join('; ');
  }

  add(output: string): void {
    // Before anything is cut, because the rest of a password would not be recognised.
    for (const line of hideCredentials(unwrapJson(output), this.#env).split('\n')) {
      const text = line
        .replace(/^(Fatal|.* retrying after \S+): /, '')
        .trim()
        .slice(0, charsMax);
      if (text === '' || frame.test(text) || this.#lines.includes(text)) continue;
      if (this.#lines.push(text) > 1 + lastLinesMax) this.#lines.splice(1, 1);
    }
  }
}

/** Takes the message out of a line of JSON, in which later versions complain with `--json`. */
function unwrapJson(line: string): string {
  const [, quoted] = /^\{.*"message":("(?:[^"\\]|\\.)*")/.exec(line) ?? [];
  return quoted === undefined ? line : String(JSON.parse(quoted));
}
