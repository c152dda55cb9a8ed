import type { ResticEnv } from '../model/backups/restic-env.ts';
import type { Repository } from './backups/repository.ts';

/**
 * The port for everything outside the cluster: the CA, the hosts of routes, the receivers of
 * notifications, and the repository of backups.
 */
export interface Internet {
  /** Sends an HTTP request, and follows no redirect. Fails if no answer comes. */
  send(request: WebRequest, signal: AbortSignal): Promise<WebAnswer>;
  /** Resolves a host name to its IPv4 and IPv6 addresses. Fails if the host has no address. */
  addresses(host: string): Promise<readonly string[]>;
  /**
   * Resolves a name to its TXT records. The list is empty if a name server says that there are
   * none. Fails if no name server answers.
   */
  texts(name: string, signal: AbortSignal): Promise<readonly string[]>;
  /** Returns the restic repository that `env` names. Absent: no backups are made. */
  readonly repositoryOf?: (env: ResticEnv) => Repository;
}

export interface WebRequest {
  readonly method: 'GET' | 'HEAD' | 'POST';
  readonly url: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  /** Accepts any certificate of the server. */
  readonly isUnverified?: boolean;
}

export interface WebAnswer {
  readonly status: number;
  readonly body: string;
  header(name: string): string | undefined;
}
