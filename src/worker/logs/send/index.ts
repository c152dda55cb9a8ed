/** The logs that this node sends to servers, one forwarder for each task. */
import type { Cancel, Clock } from '../../../lib/clock.ts';
import type { Log } from '../../../lib/log.ts';
import type { Random } from '../../../lib/random.ts';
import type { AssignedTask } from '../../../model/messages/assignment.ts';
import type { NetworkProblem, NodeDescription } from '../../../model/objects.ts';
import { type LogFacts, logTarget } from '../../../model/values/log-targets.ts';
import { containerId } from '../../../tasks/container-id.ts';
import { containerLabels, taskName, templateContext } from '../../../tasks/name.ts';
import { Outbound } from '../../outbound/outbound.ts';
import type { TaskLog } from '../task-log.ts';
import { cachedLookup } from './connection.ts';
import { Forwarder } from './forwarder.ts';
import { createSender } from './senders.ts';

export interface LogForwardingOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly node: Pick<NodeDescription, 'hostname' | 'platform'>;
}

/** Time allowed for flushing a removed task's last lines. */
const finalFlushMs = 3_000;
/** How long, and for how many services, the node reports the unsent logs of removed tasks. */
const lossShownMs = 60 * 60_000;
const lossesMax = 20;

export class LogForwarding {
  readonly #options: LogForwardingOptions;
  readonly #outbound: Outbound;
  readonly #forwarders = new Map<string, { readonly task: AssignedTask; readonly forwarder: Forwarder }>();
  /** By service id. */
  readonly #losses = new Map<string, { readonly bytes: number; readonly cancel: Cancel }>();
  readonly #problems = new Map<string, NetworkProblem>();
  #changed = () => {};

  constructor(options: LogForwardingOptions) {
    this.#options = options;
    this.#outbound = new Outbound({ clock: options.clock, lookup: cachedLookup(options.clock) });
  }

  /**
   * Starts forwarding a task's log from the saved position. Does nothing if the log has no server
   * or is already being forwarded.
   */
  start(task: AssignedTask, log: TaskLog, path: string): void {
    const target = logTarget(task.spec.LogDriver);
    if (target === undefined || this.#forwarders.has(task.id)) return;
    const { clock, random, node } = this.#options;
    const { Env: variables = [] } = task.spec.ContainerSpec;
    const sender = createSender(target, { facts: factsOf(task, node), variables, outbound: this.#outbound, random });
    const forwarder = new Forwarder({
      log,
      sender,
      path,
      clock,
      random,
      driver: target.driver,
      warn: (text, facts) => this.#options.log.warn(text, { task: task.id, ...facts }),
      onProblem: (message) => this.#note(task, message),
    });
    this.#forwarders.set(task.id, { task, forwarder });
  }

  /** Flushes and stops the forwarder before the task's files are deleted. */
  async forget(taskId: string): Promise<void> {
    const entry = this.#forwarders.get(taskId);
    if (entry === undefined) return;
    const { task, forwarder } = entry;
    await forwarder.stop(finalFlushMs);
    if (this.#forwarders.delete(taskId) && forwarder.unsentBytes > 0) this.#countLoss(task, forwarder.unsentBytes);
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#forwarders.values()].map(({ forwarder }) => forwarder.stop()));
    this.#forwarders.clear();
    for (const { cancel } of this.#losses.values()) cancel();
  }

  problems(): readonly NetworkProblem[] {
    return [...this.#problems.values()];
  }

  onProblems(handle: () => void): void {
    this.#changed = handle;
  }

  #countLoss({ id, serviceId, serviceName }: AssignedTask, unsent: number): void {
    const { clock, log } = this.#options;
    log.warn('a task was removed before the server took its log', { task: id, service: serviceName, bytes: unsent });
    const before = this.#losses.get(serviceId);
    if (before === undefined && this.#losses.size >= lossesMax) return;
    before?.cancel();
    const subject = { id: serviceId, serviceId, serviceName };
    const bytes = (before?.bytes ?? 0) + unsent;
    const cancel = clock.timer(lossShownMs, () => {
      this.#losses.delete(serviceId);
      this.#note(subject, '');
    });
    this.#losses.set(serviceId, { bytes, cancel });
    this.#note(subject, `${bytes} bytes of the logs of removed tasks never reached the log server`);
  }

  #note(task: Pick<AssignedTask, 'id' | 'serviceId' | 'serviceName'>, message: string): void {
    const before = this.#problems.get(task.id)?.message ?? '';
    const text = message && `${task.serviceName}: ${message}`;
    if (text === before) return;
    if (text === '') this.#problems.delete(task.id);
    else this.#problems.set(task.id, { serviceId: task.serviceId, message: text });
    this.#changed();
  }
}

export function factsOf(task: AssignedTask, node: LogForwardingOptions['node']): LogFacts {
  const id = containerId(task.id);
  const { Image: image, Command: command = [], Args: args = [] } = task.spec.ContainerSpec;
  const [name = '', digest = ''] = image.split('@');
  return {
    ...templateContext(task, node),
    ID: id.slice(0, 12),
    FullID: id,
    Name: taskName(task),
    Command: [...command, ...args].join(' '),
    ImageID: digest.replace('sha256:', '').slice(0, 12),
    ImageFullID: digest,
    ImageName: name,
    Hostname: node.hostname,
    DaemonName: 'docker',
    ContainerLabels: containerLabels(task),
  };
}
