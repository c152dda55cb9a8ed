/**
 * A typed client of the swarm part of the Docker Engine API. One instance talks to one daemon, and
 * every method is one request. It does not retry: a failed call throws DaemonError or
 * ConnectionError. Ids may be full ids, exact names or unique id prefixes.
 */

import type { Socket } from 'node:net';
import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { ClusterError } from '../lib/errors.ts';
import type { PlanRequest } from '../model/control.ts';
import type { Forecast, ServiceExplanation, TaskExplanation } from '../model/explain.ts';
import type { ImageList } from '../model/image.ts';
import type { TerminalSize } from '../model/node-stream.ts';
import type { ClusterSpec, ConfigSpec, NodeSpec, ServiceSpec } from '../model/spec.ts';
import type { ClusterUsage } from '../model/usage.ts';
import { type Address, type Endpoint, parseAddress } from './address.ts';
import { demultiplex, jsonLines, type LogFrame } from './streams.ts';
import { apiVersion, type Call, type Query, Transport } from './transport.ts';
import type {
  ApiAccess,
  ApiConfig,
  ApiContainer,
  ApiContainerDetails,
  ApiDistribution,
  ApiEvent,
  ApiInfo,
  ApiNetwork,
  ApiNode,
  ApiRecovery,
  ApiRevision,
  ApiSecret,
  ApiService,
  ApiStats,
  ApiSwarm,
  ApiTask,
  ApiVersion,
  ApiVolume,
  ApiVolumes,
  CreatedAccess,
  CreateExecBody,
  CreateNetworkBody,
  InitBody,
  JoinBody,
  NewAccess,
  NewSecret,
  NewVolume,
  PrunedImages,
} from './types.ts';

/** `{ name: ['web'] }`: values of one key are ORed, keys are ANDed. */
export type Filters = Readonly<Record<string, readonly string[]>>;

export interface LogOptions {
  readonly follow?: boolean;
  readonly timestamps?: boolean;
  readonly details?: boolean;
  readonly tail?: string;
  readonly since?: string;
}

/** Names or ids. Without one, the whole cluster is selected. */
export interface UsageOptions {
  readonly service?: string;
  readonly task?: string;
  readonly node?: string;
  /** Adds the last 15 minutes. */
  readonly history?: boolean;
}

export interface ServiceUpdateOptions {
  readonly version: number;
  readonly rollback?: boolean;
  readonly registryAuth?: string;
}

export interface SwarmUpdateOptions {
  readonly version: number;
  readonly rotateWorkerToken?: boolean;
  readonly rotateManagerToken?: boolean;
  readonly rotateUnlockKey?: boolean;
}

export type ClientOptions = { readonly socketPath: string } | Endpoint;

export function createClient(options: ClientOptions): Client {
  if ('socketPath' in options) return new Client({ kind: 'unix', path: options.socketPath });
  const address = parseAddress(options.host);
  return new Client(address.kind === 'tcp' ? { ...address, tls: options.tls } : address);
}

/** Go's `fs.ModeDir`. */
const goDirectory = 2 ** 31;

const enc = encodeURIComponent;

export class Client {
  readonly address: Address;
  readonly #http: Transport;

  constructor(address: Address) {
    this.address = address;
    this.#http = new Transport(address);
  }

  close(): void {
    this.#http.close();
  }

  /** Throws ConnectionError when no daemon answers. */
  async ping(): Promise<void> {
    await this.#http.send('GET', '/_ping');
  }

  info(): Promise<ApiInfo> {
    return this.#http.json('GET', '/info');
  }

  version(): Promise<ApiVersion> {
    return this.#http.json('GET', '/version');
  }

  swarm(): Promise<ApiSwarm> {
    return this.#http.json('GET', '/swarm');
  }

  initSwarm(body: InitBody): Promise<string> {
    return this.#http.json('POST', '/swarm/init', { body });
  }

  async joinSwarm(body: JoinBody): Promise<void> {
    await this.#http.json('POST', '/swarm/join', { body });
  }

  /** `Backup`: this manager may have had the last copy of the state, and saved it. */
  leaveSwarm(force: boolean): Promise<{ readonly Backup?: { readonly File: string; readonly Token: string } }> {
    return this.#http.json('POST', '/swarm/leave', { query: { force: force ? 1 : undefined } });
  }

  async updateSwarm(spec: ClusterSpec, options: SwarmUpdateOptions): Promise<void> {
    await this.#http.json('POST', '/swarm/update', { query: rotationQuery(options), body: spec });
  }

  /** An encrypted copy of the whole state. Throws when it is not complete. */
  backup(): AsyncGenerator<Buffer> {
    return this.#http.stream('GET', `/v${apiVersion}/tscluster/backup`);
  }

  /** Makes this manager the only one, after quorum loss. */
  async forceNewCluster(): Promise<void> {
    await this.#http.json('POST', '/swarm/init', { body: { ForceNewCluster: true } });
  }

  recovery(): Promise<ApiRecovery> {
    return this.#http.json('GET', '/tscluster/recovery');
  }

  /**
   * `secret` opens the file: a join token of managers, or an unlock key. Returns the id of this
   * node.
   */
  async restore(
    file: Buffer,
    secret: string,
    addresses: Pick<InitBody, 'ListenAddr' | 'AdvertiseAddr'>,
  ): Promise<string> {
    const query = { listenAddr: addresses.ListenAddr, advertiseAddr: addresses.AdvertiseAddr };
    const headers = { 'Content-Type': 'application/octet-stream', 'X-Backup-Secret': enc(secret) };
    return this.#http.json('POST', '/tscluster/restore', { query, headers, upload: Readable.from([file]) });
  }

  /** Empty without autolock. */
  async unlockKey(): Promise<string> {
    return (await this.#http.json<{ UnlockKey: string }>('GET', '/swarm/unlockkey')).UnlockKey;
  }

  async unlock(key: string): Promise<void> {
    await this.#http.json('POST', '/swarm/unlock', { body: { UnlockKey: key } });
  }

  nodes(filters?: Filters): Promise<ApiNode[]> {
    return this.#list('/nodes', filters);
  }

  node(id: string): Promise<ApiNode> {
    return this.#http.json('GET', `/nodes/${enc(id)}`);
  }

  async updateNode(id: string, version: number, spec: NodeSpec): Promise<void> {
    await this.#http.json('POST', `/nodes/${enc(id)}/update`, { query: { version }, body: spec });
  }

  async readmitNode(id: string): Promise<void> {
    await this.#http.json('POST', `/tscluster/nodes/${enc(id)}/readmit`, {});
  }

  async removeNode(id: string, force: boolean): Promise<void> {
    await this.#http.json('DELETE', `/nodes/${enc(id)}`, { query: { force: force ? 1 : undefined } });
  }

  services(filters?: Filters, options: { readonly status?: boolean } = {}): Promise<ApiService[]> {
    return this.#list('/services', filters, { status: options.status === true ? true : undefined });
  }

  service(id: string, options: { readonly insertDefaults?: boolean } = {}): Promise<ApiService> {
    return this.#http.json('GET', `/services/${enc(id)}`, {
      query: { insertDefaults: options.insertDefaults ?? false },
    });
  }

  createService(spec: ServiceSpec, registryAuth?: string): Promise<{ ID: string; Warnings?: string[] | null }> {
    return this.#http.json('POST', '/services/create', { body: spec, ...authHeader(registryAuth) });
  }

  updateService(id: string, spec: ServiceSpec, options: ServiceUpdateOptions): Promise<{ Warnings?: string[] | null }> {
    const query = {
      version: options.version,
      registryAuthFrom: 'spec',
      rollback: options.rollback === true ? 'previous' : undefined,
    };
    return this.#http.json('POST', `/services/${enc(id)}/update`, {
      query,
      body: spec,
      ...authHeader(options.registryAuth),
    });
  }

  /** Forecasts the placement of a create, or with `id` of an update. Writes nothing. */
  dryRunService(spec: ServiceSpec, id?: string): Promise<{ Warnings?: string[] | null; Forecast: Forecast }> {
    const path = '/tscluster/services/dry-run';
    return this.#http.json('POST', path, { query: { service: id }, body: spec });
  }

  explainService(id: string): Promise<ServiceExplanation> {
    return this.#http.json('GET', `/tscluster/services/${enc(id)}/explain`);
  }

  explainTask(id: string): Promise<TaskExplanation> {
    return this.#http.json('GET', `/tscluster/tasks/${enc(id)}/explain`);
  }

  serviceHistory(id: string): Promise<ApiRevision[]> {
    return this.#http.json('GET', `/tscluster/services/${enc(id)}/history`);
  }

  rollbackService(
    id: string,
    options: { readonly version: number; readonly to: number },
  ): Promise<{ Warnings?: string[] | null }> {
    return this.#http.json('POST', `/tscluster/services/${enc(id)}/rollback`, { query: { ...options } });
  }

  async removeService(id: string): Promise<void> {
    await this.#http.json('DELETE', `/services/${enc(id)}`);
  }

  tasks(filters?: Filters, signal?: AbortSignal): Promise<ApiTask[]> {
    return this.#list('/tasks', filters, {}, signal);
  }

  task(id: string): Promise<ApiTask> {
    return this.#http.json('GET', `/tasks/${enc(id)}`);
  }

  containers(filters?: Filters, query: { readonly all?: true; readonly limit?: number } = {}): Promise<ApiContainer[]> {
    return this.#list('/containers/json', filters, query);
  }

  container(id: string): Promise<ApiContainerDetails> {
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

  exec(id: string): Promise<{ readonly ExitCode: number | null }> {
    return this.#http.json('GET', `/exec/${enc(id)}/json`);
  }

  top(container: string, format: string): Promise<{ readonly Titles: string[]; readonly Processes: string[][] }> {
    return this.#http.json('GET', `/containers/${enc(container)}/top`, { query: { ps_args: format } });
  }

  /** Yields one sample per second, or a single one without `stream`. */
  async *stats(container: string, query: { readonly stream: boolean }, signal?: AbortSignal): AsyncGenerator<ApiStats> {
    const path = `/v${apiVersion}/containers/${enc(container)}/stats`;
    for await (const stats of jsonLines(this.#http.stream('GET', path, { query, signal }))) {
      const { message } = stats as { readonly message?: string };
      if (message !== undefined) throw new ClusterError('unavailable', message);
      yield stats as ApiStats;
    }
  }

  /** Nodes take a sample every `usageStepMs`: asking more often gives the same answer. */
  usage(options: UsageOptions = {}, signal?: AbortSignal): Promise<ClusterUsage> {
    return this.#http.json('GET', '/tscluster/usage', { query: { ...options }, signal });
  }

  /** A file or folder of a container, as a tar archive. */
  archive(container: string, path: string): AsyncGenerator<Buffer> {
    return this.#http.stream('GET', `/v${apiVersion}/containers/${enc(container)}/archive`, { query: { path } });
  }

  /** Unpacks an archive into a folder of a container. */
  async putArchive(container: string, path: string, upload: Readable): Promise<void> {
    await this.#http.json('PUT', `/containers/${enc(container)}/archive`, { query: { path }, upload });
  }

  /** Errors: `not_found`. */
  async isDirectory(container: string, path: string): Promise<boolean> {
    const { mode, linkTarget } = await this.#pathStat(container, path);
    if (linkTarget === '') return mode >= goDirectory;
    const target = await this.#pathStat(container, posix.resolve(posix.dirname(path), linkTarget));
    return target.mode >= goDirectory;
  }

  async #pathStat(container: string, path: string): Promise<{ readonly mode: number; readonly linkTarget: string }> {
    const headers = await this.#http.head(`/containers/${enc(container)}/archive`, { query: { path } });
    const text = Buffer.from(String(headers['x-docker-container-path-stat']), 'base64').toString();
    return JSON.parse(text) as { readonly mode: number; readonly linkTarget: string };
  }

  /** A connection to a port of a container. */
  forward(container: string, port: number): Promise<Socket> {
    return this.#http.hijack(`/tscluster/containers/${enc(container)}/forward?port=${port}`, {});
  }

  secrets(filters?: Filters): Promise<ApiSecret[]> {
    return this.#list('/secrets', filters);
  }

  secret(id: string): Promise<ApiSecret> {
    return this.#http.json('GET', `/secrets/${enc(id)}`);
  }

  createSecret(body: NewSecret): Promise<{ ID: string }> {
    return this.#http.json('POST', '/secrets/create', { body });
  }

  async updateSecret(id: string, version: number, body: NewSecret): Promise<void> {
    await this.#http.json('POST', `/secrets/${enc(id)}/update`, { query: { version }, body });
  }

  async removeSecret(id: string): Promise<void> {
    await this.#http.json('DELETE', `/secrets/${enc(id)}`);
  }

  configs(filters?: Filters): Promise<ApiConfig[]> {
    return this.#list('/configs', filters);
  }

  config(id: string): Promise<ApiConfig> {
    return this.#http.json('GET', `/configs/${enc(id)}`);
  }

  createConfig(body: ConfigSpec): Promise<{ ID: string }> {
    return this.#http.json('POST', '/configs/create', { body });
  }

  async updateConfig(id: string, version: number, body: ConfigSpec): Promise<void> {
    await this.#http.json('POST', `/configs/${enc(id)}/update`, { query: { version }, body });
  }

  async removeConfig(id: string): Promise<void> {
    await this.#http.json('DELETE', `/configs/${enc(id)}`);
  }

  /** `size` makes the nodes measure their volumes, which is slow. */
  volumes(filters?: Filters, size = false): Promise<ApiVolumes> {
    return this.#http.json('GET', '/volumes', { query: { filters: filterText(filters), size: size ? 1 : undefined } });
  }

  volume(name: string): Promise<ApiVolume> {
    return this.#http.json('GET', `/volumes/${enc(name)}`);
  }

  createVolume(body: NewVolume): Promise<ApiVolume> {
    return this.#http.json('POST', '/volumes/create', { body });
  }

  /** Deletes the volume and its data, on all nodes or on one. */
  async removeVolume(
    name: string,
    { node, force }: { readonly node?: string; readonly force?: boolean },
  ): Promise<void> {
    await this.#http.json('DELETE', `/volumes/${enc(name)}`, {
      query: { node, force: force === true ? 1 : undefined },
    });
  }

  pruneVolumes(filters?: Filters): Promise<{ VolumesDeleted?: readonly string[] | null; SpaceReclaimed?: number }> {
    return this.#http.json('POST', '/volumes/prune', { query: { filters: filterText(filters) } });
  }

  images(): Promise<ImageList> {
    return this.#http.json('GET', '/tscluster/images');
  }

  pruneImages(filters: Filters): Promise<PrunedImages> {
    return this.#http.json('POST', '/images/prune', { query: { filters: filterText(filters) } });
  }

  networks(filters?: Filters): Promise<ApiNetwork[]> {
    return this.#list('/networks', filters);
  }

  /** Includes the networks `host` and `none`, which services can use. */
  network(id: string): Promise<ApiNetwork> {
    return this.#http.json('GET', `/networks/${enc(id)}`, { query: { scope: 'swarm' } });
  }

  /** With `verbose` the services and nodes that are on it. */
  inspectNetwork(id: string, options: { readonly verbose: boolean }): Promise<ApiNetwork> {
    return this.#http.json('GET', `/networks/${enc(id)}`, { query: { verbose: options.verbose ? true : undefined } });
  }

  pruneNetworks(filters?: Filters): Promise<{ NetworksDeleted?: readonly string[] | null }> {
    return this.#http.json('POST', '/networks/prune', { query: { filters: filterText(filters) } });
  }

  createNetwork(body: CreateNetworkBody): Promise<{ Id: string; Warning?: string }> {
    return this.#http.json('POST', '/networks/create', { body });
  }

  async removeNetwork(id: string): Promise<void> {
    await this.#http.json('DELETE', `/networks/${enc(id)}`);
  }

  accesses(): Promise<ApiAccess[]> {
    return this.#http.json('GET', '/tscluster/access');
  }

  createAccess(body: NewAccess): Promise<CreatedAccess> {
    return this.#http.json('POST', '/tscluster/access/create', { body });
  }

  async removeAccess(name: string): Promise<void> {
    await this.#http.json('DELETE', `/tscluster/access/${enc(name)}`);
  }

  /** Checks a whole stack. Throws the first error that deploying it would cause. Writes nothing. */
  async checkPlan(plan: PlanRequest): Promise<void> {
    await this.#http.json('POST', '/tscluster/plan/check', { body: plan });
  }

  /** Events of nodes, services and tasks. It misses none that happens after `onOpen`. */
  changes(signal: AbortSignal, onOpen: () => void): AsyncGenerator<ApiEvent> {
    const call = { query: { filters: filterText({ type: ['node', 'service', 'task'] }) }, signal, onOpen };
    return jsonLines(this.#http.stream('GET', `/v${apiVersion}/events`, call)) as AsyncGenerator<ApiEvent>;
  }

  /** The digest of a tag, from the registry. */
  distribution(reference: string, registryAuth?: string): Promise<ApiDistribution> {
    const path = `/distribution/${reference.split('/').map(enc).join('/')}/json`;
    return this.#http.json('GET', path, authHeader(registryAuth));
  }

  /** Log lines of a service, task or container, each one frame. */
  logs(
    kind: 'services' | 'tasks' | 'containers',
    id: string,
    options: LogOptions,
    signal?: AbortSignal,
  ): AsyncGenerator<LogFrame> {
    return demultiplex(this.rawLogs(kind, id, options, signal));
  }

  /** The unframed log stream, for services with a TTY. */
  rawLogs(
    kind: 'services' | 'tasks' | 'containers',
    id: string,
    options: LogOptions,
    signal?: AbortSignal,
  ): AsyncGenerator<Buffer> {
    return this.#http.stream('GET', `/v${apiVersion}/${kind}/${enc(id)}/logs`, { query: logQuery(options), signal });
  }

  /** `until`: seconds since the epoch. */
  async *events(
    filters: Filters,
    signal: AbortSignal,
    period: Readonly<Partial<Record<'since' | 'until' | 'tail', string | undefined>>> = {},
  ): AsyncGenerator<ApiEvent> {
    const query = { filters: JSON.stringify(filters), ...period };
    const chunks = this.#http.stream('GET', `/v${apiVersion}/events`, { query, signal });
    for await (const event of jsonLines(chunks)) yield event as ApiEvent;
  }

  async #list<T>(path: string, filters: Filters | undefined, query = {}, signal?: AbortSignal): Promise<T[]> {
    const call = { query: { ...query, filters: filterText(filters) }, signal };
    return (await this.#http.json<T[] | null>('GET', path, call)) ?? [];
  }
}

/** Docker's own client sends `{"name":{"web":true}}`. */
function filterText(filters: Filters = {}): string | undefined {
  const keys = Object.entries(filters).map(
    ([key, values]) => [key, Object.fromEntries(values.map((value) => [value, true]))] as const,
  );
  return keys.length === 0 ? undefined : JSON.stringify(Object.fromEntries(keys));
}

function rotationQuery({ version, ...rotate }: SwarmUpdateOptions): Query {
  const { rotateWorkerToken = false, rotateManagerToken = false, rotateUnlockKey = false } = rotate;
  return { version, rotateWorkerToken, rotateManagerToken, rotateManagerUnlockKey: rotateUnlockKey };
}

function logQuery({ follow, timestamps, details, tail = 'all', since }: LogOptions): Query {
  const flag = (value: boolean | undefined) => (value === true ? 1 : undefined);
  const flags = { follow: flag(follow), timestamps: flag(timestamps), details: flag(details) };
  return { stdout: 1, stderr: 1, tail, since, ...flags };
}

function authHeader(registryAuth: string | undefined): Pick<Call, 'headers'> {
  return registryAuth === undefined ? {} : { headers: { 'X-Registry-Auth': registryAuth } };
}
