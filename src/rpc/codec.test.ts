/**
 * The decoders against a second description of each message: a sample with its fields. In a sample, a
 * key that ends in `?` is optional, and `*` stands for any key. `free` is a text of any length, and a
 * fraction stands for any number.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import {
  catchRefusal,
  damageBytes,
  damageDocument,
  holds,
  listPaths,
  oddValues,
  replaceAt,
  writeJson,
} from '../../test/support/properties.ts';
import { ClusterError } from '../lib/errors.ts';
import { isRecord } from '../lib/record.ts';
import { statusClasses } from '../model/routes/proxy.ts';
import * as codec from './codec.ts';

const free = 'free text';
const [id, ip, at] = ['id', '192.0.2.1', 1.8e12 + 0.5];
const digest = `sha256:${'1'.repeat(64)}`;
const fill = (keys: string, value: unknown) => Object.fromEntries(keys.split(' ').map((key) => [key, value]));

const description = {
  hostname: id,
  platform: fill('architecture os', id),
  resources: {
    ...fill('NanoCPUs? MemoryBytes?', 1),
    'GenericResources?': [
      { 'NamedResourceSpec?': fill('Kind Value', id), 'DiscreteResourceSpec?': { Kind: id, Value: 1 } },
    ],
  },
  engine: { version: id, labels: { '*': free }, plugins: [fill('type name', id)] },
  ...fill('awaitingHalt? reads? allows? cdiDevices? runtimes?', [id]),
  ...fill('halting? joining?', true),
  'dataPathAddr?': ip,
  'certificate?': { ...fill('issuerName issuerKey', 'YQ=='), trustRoot: free, validFrom: at, expiresAt: at },
};
const listeners = [{ address: ip, port: 80 }];
const status = {
  ...{ state: 512, timestamp: at, message: free, err: free },
  'container?': {
    ...{ containerId: id, pid: 1, exitCode: 0, 'exitReason?': id, 'gateway?': ip, 'isChecked?': true },
    'anonymousVolumes?': [{ name: id, target: id, ...fill('isWritten? isDatabase? hasImageFiles? isLeftOut?', true) }],
    'firstStart?': { ...fill('state target volume? optionsFile?', id), ...fill('hasScripts? isRepeated?', true) },
  },
  'ports?': [{ ...fill('TargetPort PublishedPort?', 80), ...fill('Protocol? PublishMode?', id), 'HostIP?': ip }],
  ...fill('halted? unhealthy? exited? lacksFiles? mayHaveRun?', true),
  ...{ 'ranMs?': 1, 'routed?': fill('open closed', [80]), 'listeners?': listeners, 'failingCheck?': free },
  ...{ 'lacks?': id, 'filledBinds?': [free], 'output?': fill('log healthCheck?', free) },
};
const problem = {
  ...fill('serviceId? networkId? kind? lacks? traffic? message', id),
  'disk?': { path: id, hasImages: true, 'volumes?': [{ name: id, 'bytes?': 1 }] },
  'commands?': [id],
};
const volume = {
  ...{ name: id, usedBy: id, usedAt: at, 'earlier?': [{ usedBy: id, usedAt: at }] },
  'mark?': { ...fill('state moveId replaces? of?', id), 'oldGeneration?': at },
  'stamp?': { lineage: id, ...fill('generation supersededBy?', at) },
};
const agentMessages = {
  hello: { description, addr: ip, 'tunnel?': { step: id, turn: 1 }, 'firstSession?': id },
  describe: { description },
  beat: {},
  leaving: {},
  lease: { askedAt: 0.5, held: [id], wanted: [id] },
  status: { reports: [{ taskId: id, status }] },
  networkAck: {
    ...{ version: 1, problems: [problem], 'busyTasks?': [id] },
    'tunnel?': { step: id, turn: 1, 'obstacle?': id, ...fill('unheard? stale?', [id]) },
  },
  volumes: { volumes: [volume] },
  unusedImages: fill('names copies?', [id]),
  pastLogs: { serviceIds: [id] },
  routeTallies: { tallies: [{ serviceId: id, address: id, answers: 1, errors: 1 }] },
};

const volumeFacts = {
  ...volume,
  ...{ createdAt: at, 'sizeBytes?': 1, ...fill('labels options', { '*': free }) },
  ...{ ...fill('driver? taskId?', id), ...fill('isArriving? isEmpty?', true) },
};
const imageDetails = {
  ...{ digest, labels: { '*': free }, ...fill('os architecture variant workingDir user stopSignal', free) },
  ...fill('entrypoint command env volumes exposedPorts diffIds', [free]),
};
const reply = {
  'target?': { 'refusal?': free, 'room?': { path: free, freeBytes: 0.5, reserveBytes: 0.5, 'compresses?': true } },
  ...{ 'errorCode?': id, 'volumes?': [volumeFacts], 'removed?': true, 'error?': free },
  'inventory?': {
    images: [{ name: id, digest, storedAt: at, 'usedAt?': at, sizeBytes: 1 }],
    ...{ 'details?': [imageDetails], totalBytes: 1 },
  },
};
const usage = {
  at,
  ...fill('cpuNs hostCpuNs hostCpus processes memoryBytes inactiveFileBytes memoryLimitBytes', 1),
  ...fill('readBytes writtenBytes receivedBytes sentBytes', 1),
  'throttling?': fill('periods throttledPeriods throttledNs', 1),
};
const rates = {
  ...fill('cpus memoryBytes receivedBytesPerS sentBytesPerS throttled?', 0.5),
  'disk?': fill('freeBytes totalBytes', 0.5),
};
const request = {
  at,
  ...fill('durationMs bytes? taskMs?', 1),
  status: 200,
  ...fill('client host method path taskId? reason? user? userAgent? referrer? requestId?', id),
};
const network = {
  ...{ underlay: ip, 'device?': id, dataPathPort: 1, 'hasTunnel?': true, mtu: 1, isEncrypted: true, peerIds: [id] },
  ...{ admit: fill('names forwarding overlay encrypted', [id]), 'unroutedPackets?': 1 },
};
const processInfo = { ...fill('pid parentPid uid residentBytes virtualBytes', 1), startedAt: at, cpuMs: 0.5 };
const nodeMessages = {
  hello: fill('id refusal?', id),
  reply: { reply },
  started: { pid: 1 },
  exit: { exitCode: 1, 'oldCopy?': id },
  pathStat: { stat: { mode: 1, size: 0.5, changedAt: at, linkTarget: free } },
  health: {
    'log?': { failingStreak: 1, results: [{ startedAt: at, endedAt: at, exitCode: 1, output: free }] },
    'image?': imageDetails,
  },
  processes: { processes: [{ ...processInfo, state: id, command: free }] },
  usage: { usages: { '*': usage } },
  rates: { usage: { host: rates, tasks: { '*': rates }, history: [rates] } },
  answers: { answers: { '*': Object.fromEntries(statusClasses.map((name) => [name, 1])) }, 'accepting?': { '*': 1 } },
  routeLog: {
    log: { requests: [request], cursor: id, hasGap: true, ...fill('wholeSince? cutAt?', at), 'isUnfinished?': true },
  },
  facts: { facts: { 'syncMs?': 0.5, ...fill('diskError? networkError?', id), 'network?': network } },
  time: { now: at },
  paths: { found: [true] },
  ports: { findings: [{ taskId: id, 'elsewhere?': listeners }] },
  probed: {
    result: {
      ...{ names: id, echoes: [{ path: id, nodeId: id, bytes: 1 }], heard: [{ path: id, nodeId: id }] },
      ports: [{ port: 80, isAnswered: true }],
    },
  },
  connected: {},
  readBlob: { image: digest, digest, offset: 1 },
  blob: { size: 1 },
  listCopies: {},
  claimed: { 'volume?': volumeFacts, lastPass: id },
  working: { 'changed?': { volume: id, count: 1 } },
  copied: { pausedMs: 1 },
  moved: { digest },
};
const otherFrames = {
  chunk: { channel: 1, bytes: Buffer.of(1) },
  read: fill('count window?', 1),
  error: { error: { kind: 'invalid', message: free } },
};

const managerMessages = {
  retention: { retentionMs: 0.5, removedServices: [free] },
  movable: { taskIds: [free] },
  withdrawn: { 'except?': [free] },
  leased: { askedAt: 0.5, taskIds: [free] },
  assignments: {
    set: {
      ...{ tasks: [{ status: { state: 1 } }], ...fill('secrets configs credentials?', [{}]) },
      ...fill('removedTasks removedSecrets removedConfigs', [free]),
    },
  },
  network: {
    set: {
      ...{ 'self?': {}, ...fill('peers networks tasks services sites?', [{}]) },
      ...fill('removedPeers removedNetworks removedTasks removedServices removedSites?', [free]),
    },
  },
};

const withKinds = (samples: object) => Object.entries(samples).map(([kind, sample]) => ({ kind, ...sample }));
const inFrames = (messages: object[]) => [
  ...withKinds(otherFrames),
  ...messages.map((message) => ({ kind: 'message', message })),
];
const line = { taskId: free, time: '2026-01-01T00:00:00Z', text: free, stream: 'stdout', 'slot?': 1 };
const addr = `${ip}:2377`;

const decoders: Readonly<Record<string, readonly [(document: object) => unknown, readonly object[]]>> = {
  "an agent's message": [codec.decodeAgentMessage, withKinds(agentMessages)],
  "a manager's message": [codec.decodeManagerMessage, withKinds(managerMessages)],
  "a node's frame": [codec.decodeNodeFrame, inFrames(withKinds(nodeMessages))],
  "a manager's frame": [codec.decodeManagerFrame, inFrames([{ kind: free }])],
  'a part of a log': [
    (document) => codec.decodeLogPart(writeJson(document)),
    [{ id, lines: [line], 'end?': free, 'wholeSince?': at }],
  ],
  'a request for a certificate': [
    codec.decodeIssueRequest,
    [{ ...fill('csrPem token availability', free), 'proof?': { certPem: free, signature: id } }],
  ],
  'a request to join': [codec.decodeJoin, [{ addr, 'raftId?': 0.5, 'reads?': [id] }]],
  'a group of managers': [codec.decodeGroup, [{ recoveredAt: at, managers: [{ nodeId: id, addr }] }]],
  'a logged request': [codec.checkLoggedRequest, [request]],
};

/** Turns a sample into a message, with or without its optional fields. */
function makeMessage(sample: unknown, isFull = true) {
  if (Array.isArray(sample)) return sample.map((one) => makeMessage(one, isFull));
  if (!isRecord(sample) || Buffer.isBuffer(sample)) return sample;
  const fields = Object.entries(sample).filter(([key]) => isFull || !key.endsWith('?'));
  return Object.fromEntries(fields.map(([key, value]) => [key.replace('?', ''), makeMessage(value, isFull)]));
}

/** Whether the value has the sample's shape. Only the entries of `usages` and `history` may be null. */
function fits(value: unknown, sample: unknown, name = ''): boolean {
  const fitsEntry = (entry: unknown, entrySample: unknown) =>
    (entry === null && ['usages', 'history'].includes(name)) || fits(entry, entrySample);
  if (Buffer.isBuffer(sample)) return Buffer.isBuffer(value);
  if (Array.isArray(sample)) return Array.isArray(value) && [...value].every((one) => fitsEntry(one, sample[0]));
  if (typeof sample === 'number') return Number.isInteger(sample) ? Number.isInteger(value) : Number.isFinite(value);
  if (typeof sample === 'string')
    return typeof value === 'string' && (sample === free || name === 'kind' || value.length <= 1024);
  if (!isRecord(sample)) return typeof value === typeof sample;
  if (!isRecord(value)) return false;
  if ('*' in sample) return Object.values(value).every((one) => fitsEntry(one, sample['*']));
  return Object.entries(sample).every(([key, fieldSample]) => {
    const field = key.replace('?', '');
    return (key !== field && value[field] === undefined) || fits(value[field], fieldSample, field);
  });
}

/** Returns the message as it arrives: as JSON, except for a chunk's bytes. */
const send = (message) => (Buffer.isBuffer(message.bytes) ? message : JSON.parse(writeJson(message)));

describe.each(Object.entries(decoders))('%s', (_, [decode, samples]) => {
  async function expectRefusedOrFitting(message: object, sample: object): Promise<void> {
    const result = await catchRefusal(['invalid'], () => decode(message));
    if (result instanceof ClusterError) {
      if (result.message.length > 1000) expect.fail(`the error has ${result.message.length} characters`);
    } else if (!fits(result, sample)) {
      // A message of an unknown kind passes, whatever it has.
      expect(result.kind, writeJson(message)).not.toBe(sample.kind);
      expect(result.kind).toBeTypeOf('string');
    }
  }

  test('passes as it came: whole, without its optional fields, and with those of a later version', () => {
    for (const sample of samples)
      for (const message of [makeMessage(sample), makeMessage(sample, false), { ...makeMessage(sample), later: [{}] }])
        expect(decode(message)).toEqual(message);
  });

  test('has its shape or is refused, whichever field is missing, null, a fraction or a long text', async () => {
    for (const sample of samples) {
      const message = makeMessage(sample);
      for (const path of listPaths(message))
        for (const value of [undefined, null, 0.5, 'x'.repeat(1025)])
          await expectRefusedOrFitting(send(replaceAt(message, path, value)), sample);
    }
  });

  const damaged = fc
    .constantFrom(...samples)
    .chain((sample) => fc.tuple(fc.constant(sample), damageDocument(fc.constant(makeMessage(sample)))));
  holds(
    'has its shape or is refused, whatever a field holds',
    damaged,
    ([sample, message]) => expectRefusedOrFitting(send(message), sample),
    30 * samples.length,
  );

  test('is refused if an unknown field nests so deep that it would overflow the stack of its receiver', () => {
    const later = JSON.parse(`${'['.repeat(1000)}${']'.repeat(1000)}`);
    expect(() => decode({ ...makeMessage(samples[0]), later })).toThrow('nested');
  });
});

holds(
  'a part of a log with damaged bytes is read or refused',
  damageBytes(fc.constant(Buffer.from(writeJson({ id, lines: [makeMessage(line)] })))),
  async (bytes) => {
    const part = await catchRefusal(['invalid'], () => codec.decodeLogPart(bytes.toString()));
    if (part instanceof ClusterError) return;
    expect(fits(part, { id, lines: [line] })).toBe(true);
  },
);

holds('a kind that is no text is refused', oddValues, (kind) => {
  if (typeof kind === 'string') return;
  for (const decode of [codec.decodeAgentMessage, codec.decodeManagerMessage, codec.decodeNodeFrame])
    expect(() => decode({ kind })).toThrow('malformed');
});

holds('a required text is a text', fc.option(oddValues, { nil: undefined }), async (b) => {
  const result = await catchRefusal(['invalid'], () => codec.requireTexts({ a: free, b }, ['a', 'b']));
  expect(result instanceof ClusterError).toBe(typeof b !== 'string');
});

test('a kind that nests without end is refused like any other', () => {
  const kind = JSON.parse(`${'{"0":'.repeat(50_000)}1${'}'.repeat(50_000)}`);
  expect(() => codec.decodeAgentMessage({ kind })).toThrow('malformed');
});
