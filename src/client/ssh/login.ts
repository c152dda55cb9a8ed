/** Runs a script on a host through the user's `ssh`, with that user's keys and configuration. */
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { realClock } from '../../lib/real.ts';
import type { SshAddress } from '../address.ts';
import { findGreetingFlags, greetingLines } from './greeting.ts';

/**
 * The time limit for connecting. It includes the time that a person needs to sign in for a
 * `ProxyCommand`.
 */
const connectLimitS = 120;
const outputCharsMax = 2_000;
/**
 * How long to read standard error after ssh has ended. A `ProxyCommand` of a shared connection
 * keeps that stream open.
 */
const lastWordsMs = 1_000;

/** A script prints this line first. Whatever precedes it comes from the host's login. */
export const readyLine = 'tscluster-ready';
/** The script travels as the first line of input, because login shells differ in their quoting. */
const remoteCommand = `sh -c 'read -r line && eval "$(printf %b "$line")"'`;
/**
 * The shell script that runs ssh. The shell outlives a killed client and a closed terminal, and
 * then removes the login's folder.
 */
export const wrapper = `folder=$1; shift
trap 'trap "" HUP INT TERM; [ -z "$folder" ] || rm -rf "$folder"' EXIT; trap : HUP INT PIPE TERM
/bin/sh -c '[ -z "$1" ] || echo $$ >"$1/pid"; shift; exec ssh "$@"' sh "$folder" "$@"`;

export interface Ending {
  readonly code: number | null;
  /** What ssh and the host said. */
  readonly reason: string;
}

export interface Login {
  readonly input: Writable;
  /** The output after {@link readyLine}. Undefined if ssh ended before that line. */
  readonly output: Promise<Readable | undefined>;
  readonly ended: Promise<Ending>;
  /** Stops the login from keeping this program alive. */
  unref(): void;
  /** Ends the login, also while ssh waits for a dead host. */
  close(): void;
}

export interface LoginOptions {
  /** A local folder that is removed when ssh ends. */
  readonly folder?: string;
  /** The value of `ssh -L`. */
  readonly forward?: string;
  readonly env?: NodeJS.ProcessEnv | undefined;
}

export function logIn(address: SshAddress, script: string, { folder = '', forward, env }: LoginOptions = {}): Login {
  const child = spawn('/bin/sh', ['-c', wrapper, 'sh', folder, ...sshArgs(address, forward)], { env });
  const [output, ended] = [Promise.withResolvers<Readable | undefined>(), Promise.withResolvers<Ending>()];
  let [greeting, errors] = [Buffer.alloc(0), ''];
  let show = address.onLoginOutput;
  let isLoggedIn = false;
  const readGreeting = (chunk: Buffer) => {
    greeting = Buffer.concat([greeting.subarray(-outputCharsMax), chunk]);
    const at = greeting.indexOf(`${readyLine}\n`);
    if (at < 0) return;
    child.stdout.off('data', readGreeting).pause();
    child.stdout.unshift(greeting.subarray(at + readyLine.length + 1));
    greeting = Buffer.alloc(0);
    show = undefined;
    isLoggedIn = true;
    address.onLoginStage?.('logged-in');
    output.resolve(child.stdout);
  };
  const end = (code: number | null) => {
    const unseen = show === undefined ? errors : errors.trim().split('\n').at(-1);
    child.stderr.destroy();
    output.resolve(undefined);
    ended.resolve({ code, reason: reasonOf(code, `${greeting.toString()}${unseen}`.trim()) });
  };
  child.stdout.on('data', readGreeting);
  child.stderr.setEncoding('utf8').on('data', (chunk: string) => {
    const printed = chunk.replaceAll('\r', '');
    const text = printed.replace(greetingLines, '');
    if (text !== printed) address.onLoginStage?.('greeted');
    if (text === '') return;
    errors = `${errors}${text}`.slice(-outputCharsMax);
    show?.(text);
  });
  child.once('error', ({ message }) => {
    errors = message;
    end(null);
  });
  child.once('close', end);
  child.once('exit', (code) => {
    const cancel = realClock.timer(lastWordsMs, () => end(code));
    child.once('close', cancel);
  });
  child.stdin.on('error', () => {}); // the end of ssh says why
  child.stdin.write(`${script.replaceAll('\\', '\\\\').replaceAll('\n', '\\n')}\n`);
  const unref = () => {
    for (const handle of [child, child.stdout as Socket, child.stderr as Socket]) handle.unref();
  };
  const close = () => {
    child.stdin.destroy();
    if (isLoggedIn || child.exitCode !== null) return;
    show = undefined;
    unref();
    if (folder !== '') killSsh(folder);
  };
  return { input: child.stdin, output: output.promise, ended: ended.promise, unref, close };
}

function killSsh(folder: string): void {
  try {
    const pid = Number(readFileSync(join(folder, 'pid'), 'utf8'));
    if (pid > 0) process.kill(pid);
  } catch {
    // ssh has ended. If it has yet to start, its closed input or its time limit ends it.
  }
}

function sshArgs({ login, port, onLoginStage }: SshAddress, forward: string | undefined): readonly string[] {
  const options = [`-oConnectTimeout=${connectLimitS}`, '-oServerAliveInterval=15', '-oRemoteCommand=none'];
  if (onLoginStage !== undefined) options.push(...findGreetingFlags());
  // A shared connection would keep a forwarding after this program has ended.
  const forwarding = forward === undefined ? ['-oClearAllForwardings=yes'] : ['-oControlPath=none', '-L', forward];
  const portFlag = port === undefined ? [] : ['-p', String(port)];
  return ['-T', ...options, ...forwarding, ...portFlag, '--', login.replace(/[[\]]/g, ''), remoteCommand];
}

function reasonOf(code: number | null, said: string): string {
  if (code === 127) return `${said}. This machine needs OpenSSH's client, and the host a shell.`;
  return said || 'ssh ended without a message. Check that ssh alone gives you a shell there.';
}
