import type { ApiRouteLog, ApiRoutes } from '../model/messages/routes.ts';
import type { Transport } from './transport.ts';

interface RequestFilter {
  readonly host?: string | undefined;
  readonly status?: string | undefined;
  readonly after?: string | undefined;
  /** `since` and `until` are in seconds since the epoch. */
  readonly since?: string;
  readonly until?: string;
  readonly slowerThanMs?: number | undefined;
}

export class RoutesClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  /** Lists the routes. With `answers`, the manager asks every proxy node. */
  list({ answers = false } = {}): Promise<ApiRoutes> {
    return this.#http.json('GET', '/tscluster/routes', { query: { answers: String(answers) } });
  }

  /**
   * Reads the newest matching requests of all proxies. `after` is the `Cursor` of the last answer.
   */
  logs({ host = '', status = '', after = '', ...search }: RequestFilter = {}): Promise<ApiRouteLog> {
    return this.#http.json('GET', '/tscluster/routes/logs', { query: { host, status, after, ...search } });
  }

  /** Reads the root certificate behind `tls: internal`, in PEM. */
  async ca(): Promise<string> {
    return (await this.#http.json<{ Certificate: string }>('GET', '/tscluster/routes/ca')).Certificate;
  }
}
