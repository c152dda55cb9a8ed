/** Lets logins to several hosts run side by side, while only one at a time addresses the user. */
import { accessSync, constants, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Cancel } from '../lib/clock.ts';
import { realClock } from '../lib/real.ts';
import type { SshAddress } from './address.ts';

/** Appears in the folder of a login that has ended at its first question. */
export const askedFile = 'asked';
/** The exit code of that login. */
export const wantsToAsk = 75;
/** If ssh still runs this long after it has printed something, that was not its last word. */
const lastWordMs = 300;
const heldCharsMax = 16_000;

/**
 * Returns an environment in which ssh ends instead of asking a question. Unlike `BatchMode`, this
 * tells a question from a failure, and also holds for the ssh of a `ProxyJump`.
 */
export function refusePrompts(folder: string): NodeJS.ProcessEnv | undefined {
  const path = join(folder, 'askpass');
  writeFileSync(path, `#!/bin/sh\n: >"\${0%/*}/${askedFile}"; kill $PPID\n`, { mode: 0o700 });
  try {
    accessSync(path, constants.X_OK);
  } catch {
    return undefined; // on a `noexec` mount, ssh would try an empty password
  }
  return { ...process.env, SSH_ASKPASS: path, SSH_ASKPASS_REQUIRE: 'force' };
}

/**
 * Holds back what a login prints until it has succeeded, or has its turn: a `ProxyCommand` may wait
 * for the user to sign in. The last words of a failed login belong into its error.
 */
export function holdOutput({ onLoginOutput, awaitTurn }: SshAddress): {
  add(text: string): void;
  end(isLoggedIn: boolean): void;
} {
  let held: string | undefined = '';
  let cancel: Cancel | undefined;
  const release = () => {
    if (held) onLoginOutput?.(held);
    held = undefined;
  };
  return {
    add(text) {
      if (held === undefined) return onLoginOutput?.(text);
      held = `${held}${text}`.slice(-heldCharsMax);
      cancel ??= realClock.timer(lastWordMs, () => void awaitTurn?.().then(release, () => {}));
    },
    end(isLoggedIn) {
      cancel?.();
      if (isLoggedIn) release();
      held = '';
    },
  };
}
