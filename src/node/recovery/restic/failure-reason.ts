/** Extracts the reason for a failure from all that restic writes to its standard error. Pure. */

import { hideCredentials, type ResticEnv } from '../../../model/backups/restic-env.ts';

/** How many of the last lines are kept besides the first line, which often has the cause. */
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
    // Credentials are hidden before anything is cut, because a part of a password would not be
    // recognised.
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

/**
 * Takes the message out of a line of JSON. With `--json`, later versions of restic write their
 * errors in that form.
 */
function unwrapJson(line: string): string {
  const [, quoted] = /^\{.*"message":("(?:[^"\\]|\\.)*")/.exec(line) ?? [];
  return quoted === undefined ? line : String(JSON.parse(quoted));
}
