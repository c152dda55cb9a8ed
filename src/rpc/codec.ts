/**
 * Checks what arrives from other nodes before anything touches it: a worker's message may be
 * hostile and must at worst end its own stream. Only shapes are checked here; meaning is the
 * receiver's business.
 */

import { channels, type Frame } from '../lib/byte-stream.ts';
import { ClusterError, errorKinds } from '../lib/errors.ts';
import { isRecord } from '../lib/record.ts';
import { isDigest } from '../model/blob-store.ts';
import type { LogPart } from '../model/log-read.ts';
import { type AgentMessage, type ManagerMessage, networkProblemsMax } from '../model/messages/assignment.ts';
import { groupNodesMax, probedPortsMax } from '../model/messages/doctor.ts';
import { imageDetailsCharsMax, imagesMax } from '../model/messages/image.ts';
import { type FromNode, healthResultsMax, processesMax, type ToNode } from '../model/messages/node-stream.ts';
import { usageStepsMax } from '../model/messages/usage.ts';
import { busyTasksMax, statusClasses } from '../model/proxy.ts';
import { loggedRequestsMax } from '../model/route-log.ts';
import { parseAddress } from '../model/values/ip.ts';
import { anonymousVolumesMax, earlierUsesMax, knownVolumesMax, volumeFactsMax } from '../model/volume.ts';
import type { Group, IssueRequest, LogsAsk, LogsMessage, RaftJoinRequest } from './port.ts';

type Fields = Readonly<Record<string, unknown>>;
type Check = (value: unknown) => boolean;

const shortTextMax = 1024;
const managersMax = 100;
/**
 * A node's description is part of an object that every manager keeps, and goes through the log
 * whenever it changes.
 */
const descriptionCharsMax = 64 * 1024;

const text: Check = (value) => typeof value === 'string';
/** For names, ids and versions. */
const short: Check = (value) => typeof value === 'string' && value.length <= shortTextMax;
/**
 * Up to the year 9999: clients get times in the form of RFC 3339, and one that they cannot read
 * makes the whole response fail.
 */
const timestamp: Check = (value) => typeof value === 'number' && value >= 0 && value < Date.UTC(10_000, 0);
const timeText: Check = (value) =>
  typeof value === 'string' && /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?Z$/.test(value);
const number: Check = (value) => typeof value === 'number' && Number.isFinite(value);
/** Docker's clients expect an integer there. Any other number makes the whole response fail. */
const whole: Check = (value) => Number.isSafeInteger(value);
const portNumber: Check = (value) => whole(value) && (value as number) >= 0 && (value as number) <= 65_535;
const base64: Check = (value) => short(value) && Buffer.from(value as string, 'base64').toString('base64') === value;
const count: Check = (value) => Number.isSafeInteger(value) && (value as number) >= 1;
const flag: Check = (value) => typeof value === 'boolean';
const set: Check = (value) => value === true;
const address: Check = (value) => typeof value === 'string' && parseAddress(value) !== undefined;
/** `IP:port`, where others dial a manager. */
const endpoint: Check = (value) => {
  const [, host, port] = typeof value === 'string' ? (/^\[?([^\]]+)\]?:(\d{1,5})$/.exec(value) ?? []) : [];
  return address(host) && Number(port) <= 65_535;
};

function optional(check: Check): Check {
  return (value) => value === undefined || check(value);
}

function list(check: Check, countMax: number): Check {
  return (value) => Array.isArray(value) && value.length <= countMax && value.every(check);
}

function shape(fields: Readonly<Record<string, Check>>): Check {
  return (value) => isRecord(value) && Object.entries(fields).every(([name, check]) => check(value[name]));
}

const loggedRequest = shape({
  at: timestamp,
  durationMs: whole,
  status: whole,
  client: short,
  host: short,
  method: short,
  path: short,
  taskId: optional(short),
  reason: optional(short),
});

/**
 * For objects that clients get unchanged. Docker's clients ignore the case of keys, so no key may
 * differ from a known one in case only.
 */
function shown(fields: Readonly<Record<string, Check>>): Check {
  const folded = (name: string) => name.toLowerCase().toUpperCase(); // some letters have two lower-case forms
  const names = new Map(Object.keys(fields).map((name) => [folded(name), name]));
  const isOnly = (name: string) => (names.get(folded(name)) ?? name) === name;
  return (value) => shape(fields)(value) && Object.keys(value as Fields).every(isOnly);
}

function dictionary(check: Check): Check {
  return (value) => isRecord(value) && Object.values(value).every(check);
}

/** Also limits the value's length as JSON. */
function bounded(check: Check, charsMax: number): Check {
  return (value) => check(value) && JSON.stringify(value).length <= charsMax;
}

const port = shape({
  TargetPort: portNumber,
  PublishedPort: optional(portNumber),
  Protocol: optional(short),
  PublishMode: optional(short),
  HostIP: optional((value) => value === '' || address(value)),
});
const status = shape({
  state: whole,
  timestamp,
  message: text,
  err: text,
  container: optional(
    shape({
      containerId: short,
      pid: whole,
      exitCode: whole,
      gateway: optional(address),
      anonymousVolumes: optional(list(shape({ name: short, target: short }), anonymousVolumesMax)),
      isChecked: optional(set),
    }),
  ),
  ports: optional(list(port, 1000)),
  halted: optional(set),
  output: optional(shape({ log: text, healthCheck: optional(text) })),
});
const genericResource = shown({
  NamedResourceSpec: optional(shown({ Kind: short, Value: short })),
  DiscreteResourceSpec: optional(shown({ Kind: short, Value: whole })),
});
const description = bounded(
  shape({
    hostname: short,
    platform: shape({ architecture: short, os: short }),
    resources: shown({
      NanoCPUs: optional(whole),
      MemoryBytes: optional(whole),
      GenericResources: optional(list(genericResource, 1000)),
    }),
    engine: shape({
      version: short,
      labels: dictionary(text),
      plugins: list(shape({ type: short, name: short }), 1000),
    }),
    halting: optional(set),
    leases: optional(set),
    streams: optional(set),
    movesVolumes: optional(set),
    reads: optional(list(short, 1000)),
    allows: optional(list(short, 100)),
    cdiDevices: optional(list(short, 1000)),
    runtimes: optional(list(short, 1000)),
    dataPathAddr: optional(address),
    certificate: optional(
      shape({ issuerName: base64, issuerKey: base64, trustRoot: text, validFrom: timestamp, expiresAt: timestamp }),
    ),
  }),
  descriptionCharsMax,
);
const line = shape({ taskId: text, time: timeText, text, stream: (value) => value === 'stdout' || value === 'stderr' });

const networkProblem = shape({ serviceId: optional(short), networkId: optional(short), message: short });

const volumeUse = { usedBy: short, usedAt: timestamp };
const mark = optional(shape({ state: short, moveId: short, replaces: optional(short), of: optional(short) }));
const stamp = optional(shape({ lineage: short, generation: timestamp, supersededBy: optional(timestamp) }));
const knownVolume = {
  name: short,
  mark,
  stamp,
  ...volumeUse,
  earlier: optional(list(shape(volumeUse), earlierUsesMax)),
};
const volumeFacts = shape({
  ...knownVolume,
  createdAt: timestamp,
  labels: dictionary(text),
  options: dictionary(text),
  sizeBytes: optional(whole),
  driver: optional(short),
  taskId: optional(short),
});
const image = shape({ name: short, digest: short, storedAt: timestamp, usedAt: optional(timestamp), sizeBytes: whole });
const texts: Check = (value) => Array.isArray(value) && value.every(text);
const imageDetails = shape({
  digest: short,
  os: text,
  architecture: text,
  variant: text,
  labels: dictionary(text),
  entrypoint: texts,
  command: texts,
  env: texts,
  workingDir: text,
  user: text,
  stopSignal: text,
  volumes: texts,
  exposedPorts: texts,
  diffIds: texts,
});
const inventory = shape({
  images: list(image, imagesMax),
  details: optional(bounded(list(imageDetails, imagesMax), imageDetailsCharsMax)),
  totalBytes: whole,
});
const reply = shape({
  errorCode: optional(short),
  volumes: optional(list(volumeFacts, volumeFactsMax)),
  removed: optional(flag),
  error: optional(text),
  inventory: optional(inventory),
});

const agentMessages: Readonly<Record<AgentMessage['kind'], Check>> = {
  hello: shape({ description, addr: short }),
  describe: shape({ description }),
  beat: isRecord,
  lease: shape({ askedAt: number, held: list(short, 10_000), wanted: list(short, 10_000) }),
  leaving: isRecord,
  status: shape({ reports: list(shape({ taskId: short, status }), 1000) }),
  networkAck: shape({
    version: count,
    problems: list(networkProblem, networkProblemsMax),
    busyTasks: optional(list(short, busyTasksMax)),
  }),
  volumes: shape({ volumes: list(shape(knownVolume), knownVolumesMax) }),
  unusedImages: shape({ names: list(short, imagesMax), copies: optional(list(short, imagesMax)) }),
  reply: shape({ id: short, reply }),
  log: shape({ subscription: text, lines: list(line, 100_000) }),
  logEnd: shape({ subscription: text, error: text }),
};

const query = shape({ stdout: flag, stderr: flag, follow: flag, tail: number, since: number, until: number });
const logsRequest = shape({ selector: dictionary(text), query, window: count });
const logsTaken = shape({ kind: (value) => value === 'taken', messages: count });

export function decodeAgentMessage(document: object): AgentMessage {
  const kind = (document as Fields)['kind'];
  const isKnown = typeof kind === 'string' && Object.hasOwn(agentMessages, kind);
  // A newer agent may say what this manager does not understand yet. It passes, and is ignored.
  const check = isKnown ? agentMessages[kind as AgentMessage['kind']] : () => short(kind);
  if (!check(document)) throw malformed(`agent message ${JSON.stringify(kind)?.slice(0, 40)}`);
  return document as AgentMessage;
}

const records: Check = (value) => Array.isArray(value) && value.every(isRecord);
/** The agent compares the states of a task. */
const tasks: Check = (value) => Array.isArray(value) && value.every(shape({ status: shape({ state: whole }) }));
/** Checks only the structure that agents need to reach the records. Unknown message kinds pass. */
const managerMessages = new Map<unknown, Check>([
  ['leased', shape({ askedAt: number, taskIds: texts })],
  [
    'assignments',
    shape({
      set: shape({
        tasks,
        secrets: records,
        configs: records,
        credentials: optional(records),
        removedTasks: texts,
        removedSecrets: texts,
        removedConfigs: texts,
      }),
    }),
  ],
  [
    'network',
    shape({
      set: shape({
        self: optional(isRecord),
        peers: records,
        networks: records,
        tasks: records,
        services: records,
        removedPeers: texts,
        removedNetworks: texts,
        removedTasks: texts,
        removedServices: texts,
        sites: optional(records),
        removedSites: optional(texts),
      }),
    }),
  ],
]);

/**
 * Managers have the root key, so the form of their messages is trusted. Records are parsed where
 * they are used.
 */
export function decodeManagerMessage(document: object): ManagerMessage {
  const { kind } = document as Fields;
  if (!text(kind) || managerMessages.get(kind)?.(document) === false) throw malformed('manager message');
  return document as ManagerMessage;
}

export function decodeLogsAsk(document: object): LogsAsk {
  if (!('kind' in document ? logsTaken : logsRequest)(document)) throw malformed('log request');
  return document as LogsAsk;
}

export function decodeLogsMessage(document: object): LogsMessage {
  if (!text((document as Fields)['kind'])) throw malformed('log message');
  return document as LogsMessage;
}

const logPart = shape({ id: short, lines: list(line, 100_000), end: optional(text) });

export function decodeLogPart(json: string): LogPart {
  try {
    const part: unknown = JSON.parse(json);
    if (logPart(part)) return part as LogPart;
  } catch {
    // It is no JSON.
  }
  throw malformed('log lines');
}

const processInfo = shape({
  pid: whole,
  parentPid: whole,
  uid: whole,
  startedAt: timestamp,
  cpuMs: number,
  residentBytes: whole,
  virtualBytes: whole,
  state: short,
  command: text,
});
/** CPU nanoseconds can exceed 2^53. From 1e21 on, JSON.stringify uses exponent notation. */
const total: Check = (value) => Number.isInteger(value) && (value as number) >= 0 && (value as number) < 1e21;
const usage = shape({
  at: timestamp,
  cpuNs: total,
  hostCpuNs: total,
  hostCpus: total,
  processes: total,
  memoryBytes: total,
  inactiveFileBytes: total,
  memoryLimitBytes: total,
  readBytes: total,
  writtenBytes: total,
  receivedBytes: total,
  sentBytes: total,
  throttling: optional(shape({ periods: total, throttledPeriods: total, throttledNs: total })),
});
const amount: Check = (value) => typeof value === 'number' && value >= 0 && value < 1e21;
const rates = shape({
  cpus: amount,
  memoryBytes: amount,
  receivedBytesPerS: amount,
  sentBytesPerS: amount,
  throttled: optional(amount),
  disk: optional(shape({ freeBytes: amount, totalBytes: amount })),
});
const history = list((value) => value === null || rates(value), usageStepsMax);
const commands = list(short, 16);
const networkFacts = shape({
  underlay: address,
  device: optional(short),
  dataPathPort: portNumber,
  mtu: count,
  isEncrypted: flag,
  peerIds: list(short, groupNodesMax),
  admit: shape({ names: commands, forwarding: commands, overlay: commands, encrypted: commands }),
});
const nodeFacts = shape({
  syncMs: optional(amount),
  diskError: optional(short),
  network: optional(networkFacts),
  networkError: optional(short),
});
const probeResult = shape({
  names: short,
  echoes: list(shape({ path: short, nodeId: short, bytes: whole }), 3 * groupNodesMax),
  heard: list(shape({ path: short, nodeId: short }), 3 * groupNodesMax),
  ports: list(shape({ port: portNumber, isAnswered: flag }), probedPortsMax),
});
const healthResult = shape({ startedAt: timestamp, endedAt: timestamp, exitCode: whole, output: text });
const nodeMessages: Readonly<Record<FromNode['kind'], Check>> = {
  hello: shape({ id: short, refusal: optional(short) }),
  reply: shape({ reply }),
  started: shape({ pid: whole }),
  exit: shape({ exitCode: whole }),
  pathStat: shape({ stat: shape({ mode: whole, size: number, changedAt: number, linkTarget: text }) }),
  health: shape({ log: optional(shape({ failingStreak: whole, results: list(healthResult, healthResultsMax) })) }),
  processes: shape({ processes: list(processInfo, processesMax) }),
  usage: shape({ usages: dictionary((value) => value === null || usage(value)) }),
  rates: shape({ usage: shape({ host: rates, tasks: dictionary(rates), history }) }),
  answers: shape({
    answers: dictionary(shape(Object.fromEntries(statusClasses.map((name) => [name, whole])))),
    accepting: optional(dictionary(whole)),
  }),
  routeLog: shape({ log: shape({ requests: list(loggedRequest, loggedRequestsMax), cursor: short, hasGap: flag }) }),
  facts: shape({ facts: nodeFacts }),
  time: shape({ now: number }),
  probed: shape({ result: probeResult }),
  connected: isRecord,
  readBlob: shape({ image: isDigest, digest: isDigest, offset: total }),
  blob: shape({ size: total }),
  listCopies: isRecord,
  claimed: shape({ volume: optional(volumeFacts) }),
  moved: shape({ digest: short }),
};
const isNodeMessage: Check = (value) => {
  const kind = isRecord(value) ? (value as Fields)['kind'] : undefined;
  return typeof kind === 'string' && Object.hasOwn(nodeMessages, kind) && nodeMessages[kind as FromNode['kind']](value);
};

/** Frame checks for either direction. `message` checks the payload of message frames. */
function frameCheck(message: Check): Readonly<Record<Frame<object>['kind'], Check>> {
  return {
    chunk: shape({ channel: (value) => Object.values<unknown>(channels).includes(value), bytes: Buffer.isBuffer }),
    read: shape({ count }),
    message: shape({ message }),
    error: shape({ error: shape({ kind: (value) => errorKinds.some((kind) => kind === value), message: text }) }),
  };
}

const framesOfNode = frameCheck(isNodeMessage);
const framesOfManager = frameCheck(shape({ kind: text }));

export function decodeNodeFrame(document: object): Frame<FromNode> {
  return decodeFrame(document, framesOfNode) as Frame<FromNode>;
}

export function decodeManagerFrame(document: object): Frame<ToNode> {
  return decodeFrame(document, framesOfManager) as Frame<ToNode>;
}

function decodeFrame(document: object, checks: typeof framesOfNode): object {
  const { kind } = document as Frame<object>;
  if (!Object.hasOwn(checks, kind) || !checks[kind](document)) throw malformed('frame of a stream');
  return document;
}

export function decodeIssueRequest(document: object): IssueRequest {
  const proof = optional(shape({ certPem: text, signature: short }));
  if (!shape({ csrPem: text, token: text, availability: text, proof })(document))
    throw malformed('request for a certificate');
  return document as IssueRequest;
}

export function decodeJoin(document: object): RaftJoinRequest {
  if (!shape({ addr: endpoint, raftId: optional(number), reads: optional(list(short, 1000)) })(document))
    throw malformed('request to join');
  return document as RaftJoinRequest;
}

export function decodeGroup(document: object): Group {
  const managers = list(shape({ nodeId: short, addr: endpoint }), managersMax);
  if (!shape({ recoveredAt: timestamp, managers })(document)) throw malformed('group of managers');
  return document as Group;
}

/** A document whose named fields are strings. */
export function requireTexts<K extends string>(document: object, names: readonly K[]): Readonly<Record<K, string>> {
  for (const name of names) if (!text((document as Fields)[name])) throw malformed(`field ${name}`);
  return document as Readonly<Record<K, string>>;
}

function malformed(what: string): ClusterError {
  return new ClusterError('invalid', `malformed ${what}`);
}
