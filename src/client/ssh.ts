/**
 * `ssh://`: one ssh process forwards a private local socket to the daemon's. So a command logs in
 * once, however many connections it opens, and the daemon may have any version.
 */
import { spawn } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { formatAddress, type SshAddress } from './address.ts';
import { ConnectionError } from './errors.ts';

const connectLimitS = 30;
const outputCharsMax = 2_000;
const ready = 'tscluster-ready';
/** The shell outlives a killed client, and removes the socket's folder. */
const wrapper = `folder=$1; shift; trap 'rm -rf "$folder"' EXIT; trap : HUP INT TERM; ssh "$@"`;

interface Tunnel {
  readonly socketPath: Promise<string>;
  readonly users: Set<AbortSignal>;
  end(): void;
}

/** Clients that were made from one address share its tunnel. */
const tunnels = new WeakMap<SshAddress, Tunnel>();

/**
 * The local socket, which stays until every user's `closed` has fired. After a lost connection the
 * next call logs in again. Errors: ConnectionError.
 */
export function forwardedSocket(address: SshAddress, closed: AbortSignal): Promise<string> {
  closed.throwIfAborted();
  const tunnel = tunnels.get(address) ?? open(address);
  tunnels.set(address, tunnel);
  tunnel.users.add(closed);
  closed.onabort = () => {
    tunnel.users.delete(closed);
    if (tunnel.users.size === 0) tunnel.end();
  };
  return tunnel.socketPath;
}

function open(address: SshAddress): Tunnel {
  const folder = mkdtempSync(join(tmpdir(), 'tscluster-ssh-'));
  const path = join(folder, 'api.sock');
  const child = spawn('/bin/sh', ['-c', wrapper, 'sh', folder, ...sshArgs(address, path)]);
  const end = () => {
    if (tunnels.get(address) === tunnel) tunnels.delete(address);
    child.stdin.destroy();
  };
  const socketPath = new Promise<string>((resolve, reject) => {
    let [stdout, stderr] = ['', ''];
    const fail = (reason: string) => {
      end();
      const message = `Cannot connect to the tscluster daemon at ${formatAddress(address)}: ${reason}`;
      reject(new ConnectionError(message, { sent: false }));
    };
    child.stderr.on('data', (chunk: Buffer) => {
      stderr = `${stderr}${chunk.toString()}`.slice(-outputCharsMax);
    });
    child.stdout.on('data', (chunk: Buffer) => {
      stdout = `${stdout}${chunk.toString()}`.slice(-outputCharsMax);
      if (!stdout.includes(ready)) return;
      // Like an idle connection, an idle tunnel keeps no program alive.
      for (const handle of [child, child.stdout as Socket, child.stderr as Socket]) handle.unref();
      resolve(path);
    });
    child.once('error', (error) => fail(error.message));
    child.once('close', (code) => fail(reasonOf(address, code, stderr.replaceAll('\r', '').trim())));
  });
  const tunnel: Tunnel = { socketPath, users: new Set(), end };
  return tunnel;
}

function sshArgs({ login, port, path }: SshAddress, localPath: string): readonly string[] {
  // A shared connection (ControlPath) would keep the forwarding after this program has ended.
  const options = [`ConnectTimeout=${connectLimitS}`, 'ServerAliveInterval=15', 'ControlPath=none'];
  return [
    ...['-T', ...options.map((option) => `-o${option}`), '-L', `${localPath}:${path}`],
    ...(port === undefined ? [] : ['-p', String(port)]),
    // `cat` ends with our end of the pipe, also if this process is killed, and ssh ends with it.
    ...['--', login.replace(/[[\]]/g, ''), `test -w ${path} && echo ${ready} && exec cat`],
  ];
}

function reasonOf({ path }: SshAddress, code: number | null, stderr: string): string {
  if (code === 127) return `${stderr}. Install OpenSSH's client.`;
  if (code === 1) return `${path} is missing there, or this user may not use it. Start the daemon, or log in as root.`;
  return stderr || 'ssh ended without a message. Check that ssh alone gives you a shell there.';
}
