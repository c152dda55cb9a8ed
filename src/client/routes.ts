import type { ApiRouteLog, ApiRoutes } from '../model/messages/routes.ts';
import { joinValues } from './request.ts';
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

/** The services whose routes to list. The list may have further routes. */
export interface RouteSelection {
  /** Their names or ids. */
  readonly services?: readonly string[];
  /** They have a route at one of these hosts. */
  readonly hosts?: readonly string[];
}

export class RoutesClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  /** Lists the routes. With `answers`, the manager asks every proxy node. */
  list({ answers = false, services, hosts }: RouteSelection & { readonly answers?: boolean } = {}): Promise<ApiRoutes> {
    const query = { answers: String(answers), services: joinValues(services), hosts: joinValues(hosts) };
    return this.#http.json('GET', '/tscluster/routes', { query });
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
