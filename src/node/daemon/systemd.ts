/** What the daemon does when systemd runs it. */
import { readlink } from 'node:fs/promises';
import type { Log } from '../../lib/log.ts';
import { run } from '../../worker/system/run.ts';

/**
 * Tells systemd that the daemon is ready, which ends the wait of `systemctl start`. Node.js has no
 * unix datagrams, so `systemd-notify` sends the message.
 */
export async function notifyReady(log: Log): Promise<void> {
  if (process.env['NOTIFY_SOCKET'] === undefined) return;
  await run('systemd-notify', ['--ready']).catch((error: unknown) => log.warn('notifying systemd', { error }));
}

/**
 * Logs an error if the daemon's unit gives it a mount namespace of its own. This usual hardening of
 * units breaks networks, with errors that do not lead to the cause.
 */
export async function warnOfPrivateMounts(log: Log): Promise<void> {
  if (process.env['INVOCATION_ID'] === undefined || process.ppid !== 1) return;
  const [own, host] = await Promise.all(['self', '1'].map((pid) => readlink(`/proc/${pid}/ns/mnt`))).catch(() => []);
  if (own === host) return;
  log.error(
    "the unit hides the daemon's mounts from containerd, so networks and volumes will fail: " +
      'remove ProtectSystem, ProtectHome, PrivateTmp, ReadOnlyPaths and similar settings from it',
  );
}
