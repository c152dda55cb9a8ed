/**
 * The sandboxes of this node's tasks: a record of each on disk, and the gateway addresses that they
 * have.
 */
import { ClusterError } from '../../lib/errors.ts';
import type { SelfRecord } from '../../model/networks/network.ts';
import { addressAt, contains, parseAddress, parseBlock } from '../../model/values/ip.ts';
import type { HostPort } from '../../model/values/ports.ts';
import { nameDevice } from './kernel/names.ts';
import type { SandboxRequest } from './network-driver.ts';
import type { SandboxRecord } from './parts.ts';
import { SandboxRecords, type StoredSandbox, type TaskFilePaths } from './records.ts';
import type { TaskFileTexts } from './task-files.ts';

export class Sandboxes {
  readonly #files: SandboxRecords;
  readonly #records = new Map<string, StoredSandbox>();
  #lastGateway: string | undefined;

  constructor(stateDir: string) {
    this.#files = new SandboxRecords(stateDir);
  }

  async load(): Promise<void> {
    for (const record of await this.#files.load()) this.#records.set(record.taskId, record);
    this.#lastGateway = await this.#files.lastGateway();
  }

  ids(): readonly string[] {
    return [...this.#records.keys()];
  }

  get(taskId: string): StoredSandbox | undefined {
    return this.#records.get(taskId);
  }

  /** Returns all sandboxes except those with host networking. */
  inKernel(): ReadonlyMap<string, SandboxRecord> {
    const records = [...this.#records.values()].flatMap((record) => (record.mode === 'host' ? [] : [record]));
    return new Map(records.map((record) => [record.taskId, record]));
  }

  /** Lists the host ports recorded for all containers, whether or not they are bound yet. */
  hostPorts(): readonly HostPort[] {
    return [...this.inKernel().values()].flatMap(({ hostPorts }) => hostPorts);
  }

  /**
   * Creates and saves a sandbox's record, with a free gateway address. `self` is absent for the
   * mode `none`.
   */
  async add(request: SandboxRequest, netns: string, self: SelfRecord | undefined): Promise<SandboxRecord> {
    const { taskId, attachments, hostPorts, dns } = request;
    const gateway = self === undefined ? undefined : this.#freeGateway(self.gatewaySubnet);
    const record: SandboxRecord = {
      taskId,
      mode: self === undefined ? 'none' : 'own',
      netns,
      ...(gateway === undefined ? {} : { gateway, gatewayDevice: nameDevice(attachments.length) }),
      attachments: self === undefined ? [] : attachments,
      hostPorts: [],
      wantedPorts: self === undefined ? [] : hostPorts,
      nameservers: dns.nameservers,
    };
    // The record is kept before it is written, so that concurrent calls get other addresses.
    this.#records.set(taskId, record);
    this.#lastGateway = gateway ?? this.#lastGateway;
    await this.#files.save(record).catch((error: unknown) => {
      this.#records.delete(taskId);
      throw error;
    });
    return record;
  }

  async keep(record: StoredSandbox): Promise<void> {
    await this.#files.save(record);
    this.#records.set(record.taskId, record);
  }

  async forget(taskId: string): Promise<void> {
    this.#records.delete(taskId);
    await this.#files.remove(taskId);
  }

  async forgetAll(): Promise<void> {
    this.#records.clear();
    this.#lastGateway = undefined;
    await this.#files.clear();
  }

  /**
   * Saves the gateway address that was given out last. Call it once after a batch of `add` calls.
   */
  async saveLastGateway(): Promise<void> {
    if (this.#lastGateway !== undefined) await this.#files.saveLastGateway(this.#lastGateway);
  }

  writeFiles(taskId: string, texts: TaskFileTexts): Promise<TaskFilePaths> {
    return this.#files.writeFiles(taskId, texts);
  }

  #freeGateway(subnet: string): string {
    const taken = new Set([...this.inKernel().values()].flatMap(({ gateway }) => gateway ?? []));
    const address = nextAddress(subnet, taken, this.#lastGateway);
    if (address !== undefined) return address;
    throw new ClusterError(
      'exhausted',
      `this node has no address left for another container: all of its subnet ${subnet} are in use (${taken.size})`,
    );
  }
}

/**
 * Finds the next free address after `last`. Round robin delays reuse, because conntrack may still
 * have entries for a released address. The node itself has the subnet's first address.
 */
export function nextAddress(subnet: string, taken: ReadonlySet<string>, last: string | undefined): string | undefined {
  const block = parseBlock(subnet);
  if (block === undefined) throw new ClusterError('internal', `invalid gateway subnet "${subnet}"`);
  const firstAt = 2;
  const usable = Number(block.size) - 3;
  const value = last !== undefined && contains(block, last) ? parseAddress(last)?.value : undefined;
  const start = value === undefined ? 0 : Math.max(0, Number(value - block.base) - firstAt + 1);
  for (let step = 0; step < usable; step++) {
    const address = addressAt(block, BigInt(firstAt + ((start + step) % usable)));
    if (!taken.has(address)) return address;
  }
  return undefined;
}
