/**
 * Sends the packets of `tscluster doctor` from a network namespace that is wired like a
 * container's. The namespace has no name: it ends with its process, and the process ends with the
 * daemon.
 */

import { createSocket } from 'node:dgram';
import { encode } from 'dns-packet';
import { assert } from '../../lib/assert.ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { Echo, NetworkFacts, Path, ProbeResult } from '../../model/messages/doctor.ts';
import { usesTunnel } from '../../model/networks/data-path.ts';
import type { NetworkState, PeerRecord } from '../../model/networks/network.ts';
import { canonicalAddress } from '../../model/values/ip.ts';
import { isEncrypted } from '../../model/values/network-options.ts';
import type { ProbeTargets } from '../executor/examiner.ts';
import { type Running, start } from '../system/run.ts';
import { rcode } from './dns/message.ts';
import { needsOf } from './host/firewalls/needs.ts';
import { dnsPort, gatewayAddress, probeLink } from './host/names.ts';
import { countUnrouted } from './host/unrouted.ts';
import { createKernel } from './kernel/kernel.ts';
import { netnsPath } from './kernel/netns.ts';
import { readUnderlay } from './kernel/read.ts';
import { deleteLinks } from './kernel/write.ts';
import { Namespaces } from './namespaces.ts';
import type { NetworkDriver } from './network-driver.ts';
import { admitCommands } from './probe-firewall.ts';
import { addressOf, echoQuestions, type ProbePlan, portQuestions, wiringScript } from './probe-plan.ts';
import { ask, echoCommand, type Question } from './probe-programs.ts';

export interface ProbeOptions {
  readonly network: Pick<NetworkDriver, 'inPlace' | 'list'>;
  /** The prefix that the network driver gives to the names of its namespaces. */
  readonly prefix: string;
  readonly clock: Clock;
}

/** How long the probe waits for the records of a node that has just joined. */
const recordWaits = { count: 40, ms: 250 };
const paths: readonly Path[] = ['overlay', 'encrypted', 'ingress'];

export class Probe {
  readonly #options: ProbeOptions;
  readonly #kernel = createKernel();
  #echo: Running | undefined;
  /**
   * The process that holds the probe's namespace. Undefined while no such process runs, because
   * another process may then have its pid.
   */
  #pid: number | undefined;
  #plan: ProbePlan | undefined;
  readonly #senders = new Set<string>();
  /** The questions that were answered, as JSON. */
  readonly #passed = new Set<string>();
  #isNameKnown = false;

  constructor(options: ProbeOptions) {
    this.#options = options;
  }

  /**
   * Creates and wires the probe's namespace, and returns the facts of this node's network. Call
   * `close` afterwards, even if `open` fails.
   */
  async open(nodeIds: readonly string[]): Promise<NetworkFacts> {
    const state = await this.#records(nodeIds);
    const { self } = state ?? {};
    if (state === undefined || self === undefined)
      throw new ClusterError('failed_precondition', 'it has not set up its network');
    const peers = nodeIds.flatMap((id) => (id === self.nodeId ? [] : (state.peers.get(id) ?? [])));
    const [underlay, pid] = await Promise.all([
      readUnderlay(this.#kernel, self),
      this.#startEcho(),
      deleteLinks(this.#kernel, undefined, [probeLink]), // the kernel may not have got to it yet
    ]);
    const admit = await admitCommands(this.#kernel, needsOf(self, state, underlay));
    const unroutedPackets = await countUnrouted(this.#kernel);
    const used = (await this.#ownTasks()).flatMap(({ attachments }) => attachments);
    const hasTunnel = usesTunnel(self.tunnel);
    const hasKeys = !hasTunnel && used.some(({ networkId }) => isEncrypted(state.networks.get(networkId)?.options));
    this.#plan = { self, peers, underlay, isEncrypted: hasKeys };
    await this.#kernel.change('sh', [], wiringScript(this.#plan, pid));
    const address = canonicalAddress(self.underlay);
    const device = underlay.isLocal ? underlay.device : undefined;
    return {
      underlay: address,
      ...defined({ device }),
      dataPathPort: self.dataPathPort,
      ...(hasTunnel && { hasTunnel }),
      mtu: underlay.innerMtu,
      isEncrypted: hasKeys,
      peerIds: peers.map(({ nodeId }) => nodeId),
      admit,
      ...(unroutedPackets > 0 && { unroutedPackets }),
    };
  }

  async send({ nodeIds, encryptedIds }: ProbeTargets): Promise<ProbeResult> {
    const [plan, state] = [this.#plan, this.#options.network.inPlace()];
    assert(plan !== undefined, 'a probe is opened first');
    const { self, peers } = plan;
    const isTried = (path: Path, { nodeId }: PeerRecord) =>
      nodeIds.includes(nodeId) && (path !== 'encrypted' || (plan.isEncrypted && encryptedIds.includes(nodeId)));
    const ways = paths.flatMap((path) =>
      (path === 'ingress' ? [self, ...peers] : peers)
        .filter((node) => isTried(path, node))
        .map((node) => ({ path, node, sizes: [...echoQuestions(plan, path, node)] })),
    );
    const ports = [...(state === undefined ? [] : portQuestions(self, state))];
    const names = nameQuestion('doctor.invalid');
    const questions = [...ways.flatMap(({ sizes }) => sizes.map(([, one]) => one)), ...ports.flatMap(([, all]) => all)];
    // The DNS process starts with the node's first network or container, so it may not run yet.
    const stopListening = state?.networks.size === 0 ? await answerAsResolver(plan) : undefined;
    const [isNameKnown] = await Promise.all([this.#askOwnName(), this.#ask([names, ...questions])]).finally(
      stopListening,
    );
    const hasPassed = (question: Question) => this.#passed.has(JSON.stringify(question));
    return {
      names: hasPassed(names) ? (isNameKnown ? 'answered' : 'unknown') : 'silent',
      echoes: ways.map(({ path, node, sizes }): Echo => {
        return { path, nodeId: node.nodeId, bytes: sizes.find(([, one]) => hasPassed(one))?.[0] ?? 0 };
      }),
      heard: ways
        .filter(({ path, node }) => this.#senders.has(addressOf(node, path)))
        .map(({ path, node }) => ({ path, nodeId: node.nodeId })),
      ports: ports.map(([port, all]) => ({ port, isAnswered: all.every(hasPassed) })),
    };
  }

  /** Removes the probe's links and ends its process. Never throws. */
  async close(): Promise<void> {
    if (this.#echo === undefined) return;
    // The VXLAN devices are deleted first, because the kernel removes a namespace only some time
    // later, and the next probe needs the VXLAN id at once.
    const tunnels = ['-force', '-batch', '-'];
    if (this.#pid !== undefined) {
      const lines = 'link delete overlay\nlink delete encrypted\n';
      await this.#kernel.change('nsenter', [`--net=${this.#netns()}`, 'ip', ...tunnels], lines).catch(() => {});
    }
    await deleteLinks(this.#kernel, undefined, [probeLink]).catch(() => {});
    this.#echo.kill();
  }

  async #records(nodeIds: readonly string[]): Promise<NetworkState | undefined> {
    const { network, clock } = this.#options;
    for (let turn = 0; turn < recordWaits.count; turn++) {
      const state = network.inPlace();
      if (state?.self !== undefined && nodeIds.every((id) => id === state.self?.nodeId || state.peers.has(id))) break;
      await sleep(clock, recordWaits.ms);
    }
    return network.inPlace();
  }

  #startEcho(): Promise<number> {
    const ready = Promise.withResolvers<number>();
    this.#echo = start('unshare', ['--net', ...echoCommand], (line) => {
      if (!/^\d+$/.test(line)) return void this.#senders.add(line);
      this.#pid = Number(line);
      ready.resolve(this.#pid);
    });
    const ended = (error: unknown) => {
      this.#pid = undefined;
      ready.reject(error ?? probeEnded());
    };
    this.#echo.ended.then(ended, ended);
    return ready.promise;
  }

  #netns(): string {
    if (this.#pid === undefined) throw probeEnded();
    return `/proc/${this.#pid}/ns/net`;
  }

  /**
   * Sends the questions that have not passed yet, and notes which pass now. A question that is
   * listed several times passes only if every copy is answered.
   */
  async #ask(all: readonly Question[]): Promise<void> {
    const open = all.filter((question) => !this.#passed.has(JSON.stringify(question)));
    const answers = await ask(this.#netns(), open);
    const keys = open.map((question) => JSON.stringify(question));
    const failed = new Set(keys.filter((_, at) => answers[at] === null));
    for (const key of keys) if (!failed.has(key)) this.#passed.add(key);
  }

  async #ownTasks() {
    const { network } = this.#options;
    const tasks = (await network.list()).flatMap((id) => network.inPlace()?.tasks.get(id) ?? []);
    return tasks.filter(({ attachments, active }) => active && attachments.length > 0);
  }

  /**
   * Asks for a local task's name from that task's namespace, and returns false if the resolver
   * answers with an error. The probe's own query is always refused, which shows only that the
   * resolver can be reached. Silence counts as success here, because the container may have its own
   * firewall.
   */
  async #askOwnName(): Promise<boolean> {
    const [task] = await this.#ownTasks();
    const [name] = task?.names ?? [];
    if (this.#isNameKnown || task === undefined || name === undefined) return true;
    const netns = netnsPath(new Namespaces(this.#options).nameFor(task.taskId));
    const [header] = await ask(netns, [nameQuestion(name)]).catch(() => []);
    this.#isNameKnown = ((header?.[3] ?? rcode.ok) & 0xf) === rcode.ok;
    return this.#isNameKnown;
  }
}

function probeEnded(): ClusterError {
  return new ClusterError('unavailable', 'the process of the probe has ended');
}

function nameQuestion(name: string): Question {
  return {
    to: '127.0.0.11',
    port: 53,
    hex: encode({ type: 'query', questions: [{ type: 'A', name }] }).toString('hex'),
  };
}

/**
 * Answers one query of the probe in place of the DNS process, unless that process has the port.
 * Returns a function that stops listening.
 */
function answerAsResolver({ self }: ProbePlan): Promise<() => void> {
  const stop = new AbortController();
  const end = () => stop.abort();
  const socket = createSocket({ type: 'udp4', signal: stop.signal });
  socket.on('message', (data, { address, port }) => {
    if (address === addressOf(self, 'server')) socket.send(data, port, address, end);
  });
  return new Promise((resolve) => {
    socket.on('error', () => resolve(end));
    socket.bind(dnsPort, gatewayAddress(self.gatewaySubnet), () => resolve(end));
  });
}
