import { invalid } from '../lib/errors.ts';
import { defaultSocket } from '../model/api-socket.ts';
import type { DaemonError } from './errors.ts';

/** Where a daemon's API listens. */
export type Address =
  | { readonly kind: 'unix'; readonly path: string }
  | SshAddress
  | {
      readonly kind: 'tcp';
      readonly host: string;
      readonly port: number;
      readonly base: string;
      /** The files for TLS. Undefined means no encryption. */
      readonly tls?: TlsFiles | undefined;
    };

export interface SshAddress {
  readonly kind: 'ssh';
  /** `host` or `user@host`. */
  readonly login: string;
  /** If undefined, ssh's configuration decides the port. */
  readonly port: number | undefined;
  /** The path of the daemon's socket on that host. */
  readonly path: string;
  readonly onLoginOutput?: Endpoint['onLoginOutput'];
  /** Set where logins run side by side. Resolves when this login may ask the user something. */
  readonly awaitTurn?: () => Promise<void>;
  /** Is told how far a login that runs beside others has come. */
  readonly onLoginStage?: (stage: LoginStage) => void;
}

/** `greeted`: the host's sshd has answered. */
export type LoginStage = 'greeted' | 'logged-in';

/** PEM: the root for the daemon's certificate, and the client's own certificate and key. */
export interface TlsFiles {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

export interface Endpoint {
  /** One address, or those of several managers with commas between them. */
  readonly host: string;
  readonly tls?: TlsFiles;
  /** Gets a sentence when the first answer takes long, or another manager is used. */
  readonly onNotice?: ((text: string) => void) | undefined;
  /**
   * If there is only one address, is told after each request whether the request has reached it.
   */
  readonly onContact?: ((isReached: boolean) => void) | undefined;
  /** Is told of each answer that is an error, with the daemon's version if it has named one. */
  readonly onRefusal?: ((error: DaemonError, daemonVersion: string) => void) | undefined;
  /** Gets what ssh prints while it logs in, such as an address at which to sign in. */
  readonly onLoginOutput?: ((text: string) => void) | undefined;
}

export const defaultHost = `unix://${defaultSocket}`;

/**
 * Splits a list of addresses. Only a comma before a scheme separates, because the path of a socket
 * may contain commas.
 */
export function splitAddresses(text: string): readonly string[] {
  return [...new Set(text.split(/,\s*(?=[a-z]+:\/\/)/).map((one) => one.replace(/^\s+|[\s,]+$/g, '')))];
}

function makeFormError(text: string, form: string): Error {
  const list = '. In a list, each address has its scheme and follows a comma: ssh://user@host1,ssh://user@host2';
  return invalid(`unable to parse host "${text}": use ${form}${/[\s,;]/.test(text) ? list : ''}`);
}

/**
 * Reads `unix:///path`, `tcp://host:port[/base]`, `http://host:port[/base]`,
 * `ssh://[user@]host[:port][/path]` or a bare absolute path.
 */
export function parseAddress(text: string): Address {
  if (text.startsWith('/')) return { kind: 'unix', path: text };
  if (text.startsWith('ssh://')) return parseSsh(text);
  if (text.startsWith('unix://')) {
    const path = text.slice('unix://'.length);
    if (path === '') throw invalid(`unable to parse host "${text}": the socket path is missing`);
    return { kind: 'unix', path };
  }
  const match = /^(?:tcp|http):\/\/(\[[0-9a-fA-F:]+\]|[^/:,\s]+)(?::(\d+))?(\/.*)?$/.exec(text);
  const port = Number(match?.[2] ?? 2375);
  if (match?.[1] === undefined || port < 1 || port > 65_535) {
    throw makeFormError(text, 'unix:///path/to/socket, tcp://host:port or ssh://user@host');
  }
  const base = (match[3] ?? '').replace(/\/+$/, '');
  return { kind: 'tcp', host: match[1].replace(/^\[|\]$/g, ''), port, base };
}

/**
 * Parses an `ssh://` address. Accepts nothing that ssh could read as a flag, or that the remote
 * shell could read as more than one word.
 */
function parseSsh(text: string): SshAddress {
  const pattern = /^ssh:\/\/((?:\w[\w.@-]*@)?(?:\w[\w.-]*|\[[0-9a-fA-F:]+\]))(?::([1-9]\d*))?(?:\/|(\/[\w./-]+))?$/;
  const [, login, port, path = defaultSocket] = pattern.exec(text) ?? [];
  if (login === undefined || Number(port) > 65_535)
    throw makeFormError(text, 'ssh://[user@]host[:port][/path/to/socket]');
  return { kind: 'ssh', login, port: port === undefined ? undefined : Number(port), path };
}

export function formatAddress(address: Address): string {
  if (address.kind === 'ssh') {
    const { login, port, path } = address;
    return `ssh://${login}${port === undefined ? '' : `:${port}`}${path === defaultSocket ? '' : path}`;
  }
  if (address.kind === 'unix') return `unix://${address.path}`;
  const host = address.host.includes(':') ? `[${address.host}]` : address.host;
  return `tcp://${host}:${address.port}${address.base}`;
}
