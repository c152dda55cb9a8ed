import type { ResticEnv } from '../model/backups/restic-env.ts';
import type { Repository } from './backups/repository.ts';

/**
 * What is outside the cluster: the CA, the hosts of routes, the receivers of messages, and backups.
 */
export interface Internet {
  /** Follows no redirect. Fails if no answer came. */
  send(request: WebRequest, signal: AbortSignal): Promise<WebAnswer>;
  /** Of both families. Fails if there is none. */
  addresses(host: string): Promise<readonly string[]>;
  /** Absent: no backups are made. */
  readonly repositoryOf?: (env: ResticEnv) => Repository;
}

export interface WebRequest {
  readonly method: 'GET' | 'HEAD' | 'POST';
  readonly url: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

export interface WebAnswer {
  readonly status: number;
  readonly body: string;
  header(name: string): string | undefined;
}
