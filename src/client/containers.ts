import type { Socket } from 'node:net';
import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { ClusterError, isKind } from '../lib/errors.ts';
import type { ApiContainer, ApiContainerDetails, ApiStats, CreateExecBody } from '../model/messages/api-types.ts';
import type { TerminalSize } from '../model/messages/node-stream.ts';
import { DaemonError } from './errors.ts';
import { enc, type Filters, list } from './request.ts';
import { apiVersion, type Transport } from './transport.ts';

/** Go's `fs.ModeDir`. */
const goDirectory = 2 ** 31;

/** The containers of all nodes, and commands in them. */
export class ContainersClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  list(filters?: Filters, query: { readonly all?: true; readonly limit?: number } = {}): Promise<ApiContainer[]> {
    return list(this.#http, '/containers/json', filters, query);
  }

  inspect(id: string): Promise<ApiContainerDetails> {
    return this.#http.json('GET', `/containers/${enc(id)}/json`);
  }

  /** Creates an exec instance without starting it. Returns its id. */
  async createExec(container: string, body: CreateExecBody): Promise<string> {
    return (await this.#http.json<{ Id: string }>('POST', `/containers/${enc(container)}/exec`, { body })).Id;
  }

  /** Starts an exec instance and returns its stdio connection. */
  attachExec(id: string, body: { readonly Tty: boolean; readonly ConsoleSize?: readonly number[] }): Promise<Socket> {
    return this.#http.hijack(`/exec/${enc(id)}/start`, { ...body, Detach: false });
  }

  async startExec(id: string): Promise<void> {
    await this.#http.json('POST', `/exec/${enc(id)}/start`, { body: { Detach: true } });
  }

  async resizeExec(id: string, { width, height }: TerminalSize): Promise<void> {
    await this.#http.json('POST', `/exec/${enc(id)}/resize`, { query: { w: width, h: height } });
  }

  inspectExec(id: string): Promise<{ readonly ExitCode: number | null }> {
    return this.#http.json('GET', `/exec/${enc(id)}/json`);
  }

  top(container: string, format: string): Promise<{ readonly Titles: string[]; readonly Processes: string[][] }> {
    return this.#http.json('GET', `/containers/${enc(container)}/top`, { query: { ps_args: format } });
  }

  /**
   * Reads one sample, without `precpu_stats`. Returns undefined if the container has just ended.
   */
  async stats(container: string): Promise<ApiStats | undefined> {
    const query = { stream: false, 'one-shot': true };
    const stats = await this.#http.json<ApiStats | { readonly message?: string }>(
      'GET',
      `/containers/${enc(container)}/stats`,
      { query },
    );
    if ('id' in stats) return stats;
    if (stats.message !== undefined) throw new ClusterError('unavailable', stats.message);
    return undefined;
  }

  /**
   * Reads one sample of every running container, or with `all` of the ended ones too. `Errors` says
   * why some are missing.
   */
  allStats(all: boolean): Promise<{ readonly Stats: readonly ApiStats[]; readonly Errors: readonly string[] }> {
    return this.#http.json('GET', '/tscluster/containers/stats', { query: { all } });
  }

  /** Reads a file or folder of a container, as a tar archive. */
  archive(container: string, path: string): AsyncGenerator<Buffer> {
    return this.#http.stream('GET', `/v${apiVersion}/containers/${enc(container)}/archive`, { query: { path } });
  }

  /**
   * Unpacks an archive into a folder of a container. With `copyUIDGID`, the files belong to the
   * container's user.
   */
  async putArchive(container: string, path: string, upload: Readable, copyUIDGID = false): Promise<void> {
    const query = { path, copyUIDGID, noOverwriteDirNonDir: true };
    await this.#http.json('PUT', `/containers/${enc(container)}/archive`, { query, upload });
  }

  /** Whether a path in the container is a directory. Errors: `not_found`. */
  async isDirectory(container: string, path: string): Promise<boolean> {
    return (await this.#pathStat(container, path)).mode >= goDirectory;
  }

  /** Returns where a link leads, or else the path itself. Errors: `not_found`. */
  async followLink(container: string, path: string): Promise<string> {
    const { linkTarget } = await this.#pathStat(container, path);
    return linkTarget === '' ? path : posix.resolve(posix.dirname(path), linkTarget);
  }

  async #pathStat(container: string, path: string): Promise<{ readonly mode: number; readonly linkTarget: string }> {
    const headers = await this.#http
      .head(`/containers/${enc(container)}/archive`, { query: { path } })
      .catch(async (error: unknown) => {
        // HEAD gives no text. A missing file is usual; for other failures, GET has the reason.
        if (isKind(error, 'not_found'))
          throw new DaemonError(404, `Could not find the file ${path} in container ${container}`);
        if (error instanceof DaemonError) for await (const _ of this.archive(container, path)) break;
        throw error;
      });
    const text = Buffer.from(String(headers['x-docker-container-path-stat']), 'base64').toString();
    return JSON.parse(text) as { readonly mode: number; readonly linkTarget: string };
  }

  /** Opens a connection to a port of a container. */
  forward(container: string, port: number): Promise<Socket> {
    return this.#http.hijack(`/tscluster/containers/${enc(container)}/forward?port=${port}`, {});
  }
}
