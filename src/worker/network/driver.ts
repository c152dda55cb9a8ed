/**
 * The node's network driver. It keeps the records on disk (a sandbox for each task, the managers'
 * last state) and writes them before it touches the kernel; the parts change the kernel, one change
 * at a time. A full sync runs at the start, after errors, a minute after the host's network has
 * changed, and every five minutes.
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { Listeners } from '../../lib/listeners.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import { SerialQueue, SerialQueues } from '../../lib/serial-queue.ts';
import type { TunnelReport } from '../../model/networks/data-path.ts';
import {
  emptyNetworkState,
  type NetworkState,
  type ProxyRecords,
  type SelfRecord,
} from '../../model/networks/network.ts';
import type { NetworkAddresses, NetworkProblem } from '../../model/objects.ts';
import type { RouteAnswers } from '../../model/routes/proxy.ts';
import type { PortConfig } from '../../model/spec.ts';
import { contains, parseBlock } from '../../model/values/ip.ts';
import { AllParts, type DriverParts } from './all-parts.ts';
import { Batches, type Call } from './batches.ts';
import { checkPort } from './check-port.ts';
import { ChallengePart } from './dns/challenges/index.ts';
import { createNamesPart } from './dns/index.ts';
import { containerSysctls } from './host/gateway-link.ts';
import { createHostPart } from './host/index.ts';
import { gatewayAddress } from './host/names.ts';
import { withNumbers } from './host/reserve-port.ts';
import { netnsPath } from './kernel/netns.ts';
import { KnownState, unwanted } from './known-state.ts';
import { readListeners } from './listeners.ts';
import { Namespaces } from './namespaces.ts';
import type { NetworkDriver, NodeTunnel, RouteProxy, Sandbox, SandboxRequest } from './network-driver.ts';
import { createOverlayPart } from './overlay/index.ts';
import { allFailed, type Desired, type Failures, type SandboxRecord } from './parts.ts';
import { type ProxyOptions, ProxyPart } from './proxy/index.ts';
import { readRequest, recordReaders } from './readers.ts';
import { StateFile, type TaskFilePaths } from './records.ts';
import { Sandboxes } from './sandboxes.ts';
import { SyncSchedule } from './sync-schedule.ts';
import { taskFiles } from './task-files.ts';
import { Tunnel } from './tunnel/index.ts';

export interface NetworkDriverOptions {
  readonly stateDir: string;
  /**
   * The prefix of the namespaces' names, which tells several daemons on one machine apart. It may
   * have letters, digits, `-`, `_` and `.`.
   */
  readonly prefix: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Finds the main process of the task's container, once the container's creation has ended. */
  readonly findMainProcess?: (taskId: string) => Promise<number | undefined>;
  readonly pastFolder?: ProxyOptions['pastFolder'];
  /** The host may route between its own networks. */
  readonly isRouter?: boolean;
  /** The command that starts the DNS process. Default: `tscluster names` of this installation. */
  readonly namesCommand?: readonly string[];
}

/** The most containers that are wired together. The first of a batch has to wait for the last. */
const attachBatchMax = 16;

interface Attach {
  readonly request: SandboxRequest;
  readonly self: SelfRecord | undefined;
  readonly signal: AbortSignal;
}

export function createNetworkDriver(options: NetworkDriverOptions): NetworkDriver {
  const { stateDir, prefix, clock, random, log, namesCommand } = options;
  const names = { stateDir: join(stateDir, 'names'), clock, random, log: log.part('names') };
  return composeDriver(options, (again) => ({
    host: createHostPart({ clock, log: log.part('host'), again, isRouter: options.isRouter }),
    overlay: createOverlayPart({ prefix, clock, log: log.part('overlay') }),
    names: createNamesPart({ ...names, again, ...defined({ command: namesCommand }) }),
    tunnel: new Tunnel({ stateDir, clock, random, again }),
    proxy: new ProxyPart({ stateDir, clock, log: log.part('proxy'), again, pastFolder: options.pastFolder }),
    challenges: new ChallengePart({ clock, log: log.part('challenges'), again: () => again(false) }),
  }));
}

/** The parts call `again` to request a sync, by default a full one. */
type MakeParts = (again: (full?: boolean) => void) => DriverParts;

export function composeDriver(options: NetworkDriverOptions, parts: MakeParts): NetworkDriver {
  return new Driver(options, parts);
}

class Driver implements NetworkDriver {
  readonly #namespaces: Namespaces;
  readonly #parts: AllParts;
  readonly #sandboxes: Sandboxes;
  readonly #stateFile: StateFile;
  readonly #known = new KnownState();
  /** Serialises kernel changes. */
  readonly #queue = new SerialQueue();
  /** Serialises the calls for each task. */
  readonly #perTask = new SerialQueues<string>();
  readonly #attaches = new Batches<Attach, Sandbox>(this.#queue, attachBatchMax, (calls) => this.#attachAll(calls));
  readonly #schedule: SyncSchedule;
  #inPlace: NetworkState | undefined;
  #isBehind = false;
  #isFromDisk = true;
  #problems: readonly NetworkProblem[] = [];
  readonly #problemHandlers = new Listeners<[problems: readonly NetworkProblem[]]>();
  #tunnelReport: TunnelReport | undefined;
  readonly tunnel: NodeTunnel = { report: () => this.#tunnelReport, reach: () => this.#parts.reach() };
  #isStepUnsaved = false;
  #isClosed = false;
  readonly #log: Log;

  constructor(options: NetworkDriverOptions, parts: MakeParts) {
    const { stateDir, clock, log } = options;
    this.#log = log;
    this.#namespaces = new Namespaces(options);
    this.#sandboxes = new Sandboxes(stateDir);
    this.#stateFile = new StateFile(stateDir, clock, log);
    this.#schedule = new SyncSchedule({ clock, queue: this.#queue, sync: (full) => this.#sync(full) });
    const again = (full = true) => void this.#schedule.request(full);
    this.#parts = new AllParts(this.#namespaces, parts(again), log);
  }

  async start(): Promise<void> {
    await this.#sandboxes.load();
    this.#known.set(await this.#stateFile.load());
    await this.#schedule.start();
  }

  async attach(asked: SandboxRequest, signal: AbortSignal): Promise<Sandbox> {
    const request = readRequest(asked);
    return this.#perTask.run(request.taskId, async () => {
      if (this.#isClosed) throw stopping();
      if (request.mode === 'host') return this.#attachHost(request);
      const self = request.mode === 'own' ? await this.#known.selfFor(request, signal) : undefined;
      return this.#attaches.add({ request, self, signal });
    });
  }

  publish(taskId: string): Promise<readonly PortConfig[]> {
    return this.#perTask.run(taskId, () => this.#queue.run(() => this.#publish(taskId)));
  }

  detach(taskId: string): Promise<void> {
    this.#known.cancel(taskId, new ClusterError('cancelled', `task ${taskId} is removed`));
    return this.#perTask.run(taskId, async () => {
      const record = this.#sandboxes.get(taskId);
      if (record === undefined) return;
      if (record.mode === 'host') return this.#sandboxes.forget(taskId);
      await this.#queue.run(() => this.#remove(record));
      void this.#schedule.request(false);
    });
  }

  async list(): Promise<readonly string[]> {
    return this.#sandboxes.ids();
  }

  async apply(state: NetworkState): Promise<readonly NetworkProblem[]> {
    // A step of the data path changes MTUs and firewalls, so it needs a full sync. It is written
    // durably, because the node must come back in its last step after a power cut.
    const isStep = JSON.stringify(state.self?.tunnel) !== JSON.stringify(this.#known.current.self?.tunnel);
    this.#stateFile.save(state, { durable: isStep });
    this.#isFromDisk = false;
    this.#known.set(state);
    this.#isStepUnsaved ||= isStep;
    await this.#schedule.request(isStep);
    return this.#problems;
  }

  inPlace(): NetworkState | undefined {
    return this.#inPlace;
  }

  readonly checkPort = checkPort;
  readonly readListeners = readListeners;

  routeAnswers(): Promise<RouteAnswers> {
    return this.#parts.routeAnswers();
  }

  get routeProxy(): RouteProxy | undefined {
    return this.#parts.routeProxy;
  }

  assumeSites(records: ProxyRecords): void {
    if (!this.#isFromDisk) return;
    const sites = new Map(records.sites.map((site) => [site.host, recordReaders.sites(site)]));
    const tasks = new Map(this.#known.current.tasks);
    for (const task of records.tasks) tasks.set(task.taskId, recordReaders.tasks(task));
    this.#known.set({ ...this.#known.current, sites, tasks, trust: recordReaders.trust(records.trust) });
    void this.#schedule.request(true);
  }

  dropSites(): void {
    const { sites: _, ...rest } = this.#known.current;
    void this.apply(rest);
  }

  onProblems(handle: (problems: readonly NetworkProblem[]) => void): void {
    this.#problemHandlers.add(handle);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#schedule.stop();
    this.#known.cancelAll(stopping());
    await this.#queue.idle();
    await this.#stateFile.close();
    await this.#parts.close();
  }

  /**
   * Removes all networks and records. The driver can be used afterwards, because a node that leaves
   * may join another cluster.
   */
  async destroy(): Promise<void> {
    this.#known.cancelAll(stopping());
    this.#schedule.cancelRetry();
    await this.#queue.run(async () => {
      const desired = this.#desired();
      for (const record of desired.sandboxes.values()) await this.#parts.unwire(record, desired);
      await this.#parts.destroy();
      this.#known.set(emptyNetworkState);
      this.#inPlace = undefined;
      this.#tunnelReport = undefined;
      await this.#sandboxes.forgetAll();
      await this.#stateFile.clear();
      this.#report([], false);
    });
  }

  /**
   * Attaches a task that uses the host's network. Such a task needs only its /etc files, and
   * nothing in the kernel.
   */
  async #attachHost(request: SandboxRequest): Promise<Sandbox> {
    const { taskId } = request;
    await this.#sandboxes.keep({ taskId, mode: 'host' });
    const host = { hosts: await readHostFile('/etc/hosts'), resolvConf: await readHostFile('/etc/resolv.conf') };
    return {
      taskId,
      netnsPath: '',
      ...(await this.#sandboxes.writeFiles(taskId, taskFiles(request, host, undefined))),
    };
  }

  /** Attaches a batch. Calls fail independently, and a failed call is cleaned up. */
  async #attachAll(calls: readonly Call<Attach, Sandbox>[]): Promise<void> {
    const opened: { readonly call: Call<Attach, Sandbox>; readonly record: SandboxRecord }[] = [];
    const accepted: Call<Attach, Sandbox>[] = [];
    // One by one, because removing a sandbox changes the kernel.
    for (const call of calls) await this.#makeRoom(call.input).then(() => accepted.push(call), call.reject);
    await Promise.all(
      accepted.map((call) => this.#open(call.input).then((record) => opened.push({ call, record }), call.reject)),
    );
    if (opened.length === 0) return;
    const failed = new Map(await this.#wire(opened.map(({ record }) => record)));
    const { self } = this.#known.current;
    const gateway = self === undefined ? {} : { gateway: gatewayAddress(self.gatewaySubnet) };
    const host = { hosts: '', resolvConf: await readHostFile('/etc/resolv.conf'), ...gateway };
    await Promise.all(
      opened.map(async ({ call, record }) => {
        const { taskId } = record;
        try {
          if (failed.has(taskId)) throw failed.get(taskId);
          const files = taskFiles(call.input.request, host, record.gateway);
          call.resolve(sandboxOf(record, await this.#sandboxes.writeFiles(taskId, files)));
        } catch (error) {
          failed.set(taskId, error);
        }
      }),
    );
    for (const { call, record } of opened.filter(({ record: { taskId } }) => failed.has(taskId))) {
      await this.#remove(record).catch((error: unknown) => {
        this.#log.warn('taking away what failed', { task: record.taskId, error: messageOf(error) });
      });
      call.reject(failed.get(record.taskId));
    }
  }

  /** Removes the task's sandbox if it was made for a different request. */
  async #makeRoom({ request, self, signal }: Attach): Promise<void> {
    if (signal.aborted) throw unwanted(signal.reason);
    if (this.#isClosed) throw stopping();
    const existing = this.#sandboxes.get(request.taskId);
    if (existing !== undefined && existing.mode !== 'host' && !isSameRequest(existing, request, self))
      await this.#remove(existing);
  }

  /** Returns the task's sandbox record, and creates it if there is none. */
  async #open({ request, self }: Attach): Promise<SandboxRecord> {
    const existing = this.#sandboxes.get(request.taskId);
    if (existing !== undefined && existing.mode !== 'host') return existing;
    return this.#sandboxes.add(request, this.#namespaces.nameFor(request.taskId), self);
  }

  async #wire(records: readonly SandboxRecord[]): Promise<Failures> {
    try {
      await this.#sandboxes.saveLastGateway();
      return await this.#parts.wire(records, this.#desired());
    } catch (error) {
      return allFailed(records, error);
    }
  }

  /**
   * Tears a sandbox down and forgets its record. If the teardown fails, the next full sync finishes
   * it.
   */
  async #remove(record: SandboxRecord): Promise<void> {
    if (!(await this.#parts.unwire(record, this.#desired()))) this.#schedule.retryLater();
    await this.#sandboxes.forget(record.taskId);
  }

  async #publish(taskId: string): Promise<readonly PortConfig[]> {
    const record = this.#sandboxes.get(taskId);
    if (record === undefined) throw new ClusterError('failed_precondition', `task ${taskId} has no network here`);
    if (record.mode !== 'own') return [];
    const { hostPorts, wantedPorts = hostPorts } = record;
    if (hostPorts.length === wantedPorts.length) return portsOf(record);
    const published = { ...record, hostPorts: await withNumbers(wantedPorts, this.#sandboxes.hostPorts()) };
    await this.#sandboxes.keep(published);
    const failed = await this.#parts.publish(published, this.#desired());
    if (!failed.has(taskId)) return portsOf(published);
    await this.#sandboxes.keep(record);
    throw failed.get(taskId);
  }

  async #sync(full: boolean): Promise<boolean> {
    const desired = this.#desired();
    if (this.#isStepUnsaved) {
      this.#isStepUnsaved = false;
      await this.#stateFile.flush();
    }
    const { problems, needsRetry, isBehind, tunnel } = await this.#parts.sync(desired, full);
    const hasCaughtUp = !isBehind && this.#isBehind;
    this.#isBehind = isBehind;
    if (!isBehind) this.#inPlace = desired.state;
    const isOtherReport = JSON.stringify(tunnel) !== JSON.stringify(this.#tunnelReport);
    this.#tunnelReport = tunnel;
    this.#report(problems, hasCaughtUp || isOtherReport);
    return !needsRetry;
  }

  #report(problems: readonly NetworkProblem[], hasNews: boolean): void {
    if (!hasNews && JSON.stringify(problems) === JSON.stringify(this.#problems)) return;
    this.#problems = problems;
    this.#problemHandlers.emit(problems);
  }

  #desired(): Desired {
    return { sandboxes: this.#sandboxes.inKernel(), state: this.#known.current, isFromDisk: this.#isFromDisk };
  }
}

function readHostFile(path: string): Promise<string> {
  return readFile(path, 'utf8').catch(() => '');
}

/** Whether the sandbox was made for this request, and still lies in the node's gateway subnet. */
function isSameRequest(record: SandboxRecord, request: SandboxRequest, self: SelfRecord | undefined): boolean {
  if (record.mode !== request.mode) return false;
  if (record.mode === 'none') return true;
  const block = parseBlock(self?.gatewaySubnet ?? '');
  return (
    block !== undefined &&
    contains(block, record.gateway ?? '') &&
    attachmentText(record.attachments) === attachmentText(request.attachments) &&
    JSON.stringify(record.wantedPorts) === JSON.stringify(request.hostPorts) &&
    JSON.stringify(record.nameservers) === JSON.stringify(request.dns.nameservers)
  );
}

function attachmentText(attachments: readonly NetworkAddresses[]): string {
  return attachments.map(({ networkId, addresses }) => [networkId, ...addresses].join(' ')).join(',');
}

function sandboxOf(record: SandboxRecord, paths: TaskFilePaths): Sandbox {
  const { taskId, netns, gateway } = record;
  return {
    taskId,
    netnsPath: netnsPath(netns),
    ...(gateway === undefined ? {} : { gateway, sysctls: containerSysctls(record) }),
    ...paths,
  };
}

function portsOf({ hostPorts }: SandboxRecord): readonly PortConfig[] {
  return hostPorts.map(({ port, protocol, target, hostIp }) => ({
    Protocol: protocol,
    TargetPort: target,
    PublishedPort: port,
    PublishMode: 'host',
    ...defined({ HostIP: hostIp }),
  }));
}

function stopping(): ClusterError {
  return new ClusterError('cancelled', 'the network driver stops');
}
