/**
 * Makes ssh report the host's greeting, which tells a slow login from a dead host. Unlike `-v`,
 * `LogVerbose` adds just one line, and leaves the user's `LogLevel` and the jump hosts alone.
 */
import { spawnSync } from 'node:child_process';

/** OpenSSH calls this function with the version that the server has sent. */
const flag = '-oLogVerbose=*:compat_banner():*';
const probeLimitMs = 10_000;

export const greetingLines = /debug\d: \S*:compat_banner\(\):.*\n/g;

/** Returns the flags for {@link greetingLines}: none before OpenSSH 8.5, which refuses them. */
export function findGreetingFlags(): readonly string[] {
  return spawnSync('ssh', [flag, '-V'], { stdio: 'ignore', timeout: probeLimitMs }).status === 0 ? [flag] : [];
}
