/** Lets logins to several hosts run side by side, while only one at a time addresses the user. */
import { accessSync, constants, existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Cancel, sleep } from '../../lib/clock.ts';
import { realClock } from '../../lib/real.ts';
import type { SshAddress } from '../address.ts';

const questionPollMs = 50;
/**
 * How long the output of ssh is held back. If ssh still runs after this time, the output was not
 * the error with which ssh ends.
 */
const lastWordMs = 300;
const heldCharsMax = 16_000;

/**
 * ssh runs this for each question. It creates `asked`, waits for `turn`, and then asks where ssh
 * would have: see `SSH_ASKPASS` in ssh(1). A login that was given up must end, because ssh takes a
 * failure of this program for an empty password.
 */
export const askpassScript = `#!/bin/sh
folder=\${0%/*}
true >"$folder/asked"
until [ -e "$folder/turn" ]; do
  [ -d "$folder" ] && kill -0 "$TSCLUSTER_CLIENT_PID" || { kill $PPID; exit 1; }
  sleep 0.1
done 2>/dev/null

# Some systems keep ssh's default program off the PATH.
PATH=$PATH:/usr/libexec/openssh:/usr/libexec/ssh:/usr/lib/ssh
SSH_ASKPASS=\${TSCLUSTER_ASKPASS:-ssh-askpass} SSH_ASKPASS_REQUIRE=$TSCLUSTER_ASKPASS_REQUIRE
modes=
[ "$SSH_ASKPASS_PROMPT" = confirm ] || modes=$(stty -g 2>/dev/null </dev/tty)
display=$DISPLAY$WAYLAND_DISPLAY
case $SSH_ASKPASS_REQUIRE,\${display:+display},\${modes:+terminal} in
  never,*) ;;
  force,* | prefer,display,* | *,display,) exec "$SSH_ASKPASS" "$@" ;;
esac
[ -n "$modes" ] || exit 1

exec </dev/tty 2>/dev/tty
if [ "$SSH_ASKPASS_PROMPT" = none ]; then printf '%s\\n' "$1" >&2; exit; fi
trap 'stty "$modes"' EXIT
trap 'exit 1' HUP INT QUIT TERM
case $1 in
  *'(yes/no'* | 'Please type '*yes*) stty icanon icrnl echo ;;
  *) stty icanon icrnl -echo echonl ;;
esac
printf %s "$1" >&2
IFS= read -r answer && printf '%s\\n' "$answer"
`;

/**
 * Returns an environment in which the questions of ssh wait for {@link allowQuestions}, also those
 * of a `ProxyJump`. The connection stays open meanwhile, because sshd logs a closed connection as a
 * failed login.
 */
export function holdQuestions(folder: string): NodeJS.ProcessEnv | undefined {
  const path = join(folder, 'askpass');
  writeFileSync(path, askpassScript, { mode: 0o700 });
  try {
    accessSync(path, constants.X_OK);
  } catch {
    return undefined; // on a `noexec` mount, ssh would try an empty password
  }
  return {
    ...process.env,
    SSH_ASKPASS: path,
    SSH_ASKPASS_REQUIRE: 'force',
    TSCLUSTER_ASKPASS: process.env['SSH_ASKPASS'],
    TSCLUSTER_ASKPASS_REQUIRE: process.env['SSH_ASKPASS_REQUIRE']?.toLowerCase(),
    TSCLUSTER_CLIENT_PID: String(process.pid),
  };
}

/** Waits for a login's first question and for its turn, and lets it ask. Rejects without a turn. */
export async function allowQuestions(folder: string, { awaitTurn }: SshAddress, over: AbortSignal): Promise<void> {
  while (!existsSync(join(folder, 'asked'))) await sleep(realClock, questionPollMs, over);
  await awaitTurn?.();
  writeFileSync(join(folder, 'turn'), '');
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
