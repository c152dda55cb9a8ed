/** Linux capabilities by name. Pure. */
import { invalid } from '../../lib/errors.ts';

/** In the kernel's order, up to CAP_CHECKPOINT_RESTORE (40). */
export const allCapabilities: readonly string[] =
  `CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE
  NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN
  SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE
  MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE`
    .split(/\s+/)
    .map((name) => `CAP_${name}`);

/**
 * Returns a capability's full name, such as `CAP_NET_ADMIN` for `net_admin`. `ALL` stands for all
 * capabilities. Errors: `invalid`.
 */
export function capability(name: string): string {
  const upper = name.trim().toUpperCase();
  const full = upper === 'ALL' || upper.startsWith('CAP_') ? upper : `CAP_${upper}`;
  if (full === 'ALL' || allCapabilities.includes(full)) return full;
  throw invalid(`invalid capability: "${name}"`);
}
