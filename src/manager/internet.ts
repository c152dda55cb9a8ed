/** What is outside the cluster: the CA, the hosts of routes, and the receivers of messages. */
export interface Internet {
  /** Follows no redirect. Fails if no answer came. */
  send(request: WebRequest, signal: AbortSignal): Promise<WebAnswer>;
  /** Of both families. Fails if there is none. */
  addresses(host: string): Promise<readonly string[]>;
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
