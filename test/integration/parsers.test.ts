/** Seeded properties of the parsers of flags, templates, schedules, streams and packets. */
import { decode, encode } from 'dns-packet';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { frame } from '../../src/api/logs/frame.ts';
import { CliError } from '../../src/cli/failure.ts';
import { compileTemplate } from '../../src/cli/output/template.ts';
import { secondsOf } from '../../src/cli/parse-time.ts';
import { parseMount } from '../../src/cli/service/spec/parse-mount.ts';
import { isIgnored, writeRule } from '../../src/cli/stack/build/dockerignore.ts';
import { demultiplex, jsonLines, lineFrames } from '../../src/client/streams.ts';
import { ClusterError, isKind } from '../../src/lib/errors.ts';
import { formatRoute, parseRoute } from '../../src/model/routes/route.ts';
import { cronText, offsetAt } from '../../src/model/values/calendar.ts';
import { constraintsMatch, parseConstraint } from '../../src/model/values/constraint.ts';
import { parseCron } from '../../src/model/values/cron.ts';
import { formatDuration, parseDuration } from '../../src/model/values/duration.ts';
import { canonicalName, familiarName, parseImageReference } from '../../src/model/values/image-reference.ts';
import { checkTemplate, escapeTemplate, expandTemplate } from '../../src/model/values/template.ts';
import { interpolate } from '../../src/stack/file/interpolate.ts';
import { parseBytes, parseCpus, splitCsv, splitWords } from '../../src/stack/file/values.ts';
import { parsePublish } from '../../src/stack/ports.ts';
import { readQuery, writeReply } from '../../src/worker/network/dns/message.ts';
import { holds, textOf } from '../support/properties.ts';

const wordsOf = (text: string) => text.split(' ');

/** Returns the value, or undefined after a refusal. Any other error is a crash. */
function attempt(work) {
  try {
    return work();
  } catch (error) {
    if (!(error instanceof CliError || isKind(error, 'invalid'))) throw error;
    expect(error.message).not.toMatch(/call stack|Cannot read prop|is not a function/);
    return undefined;
  }
}

const expectWhole = (work) => expect(Number.isSafeInteger(attempt(work) ?? 0)).toBe(true);

describe('durations, sizes and times', () => {
  holds('a duration comes back', fc.maxSafeInteger(), (nanos) =>
    expect(parseDuration(formatDuration(nanos))).toBe(nanos),
  );
  holds('a duration is whole or refused', textOf(' ', ...wordsOf('1 0 . 9999999 h m s ms µs ns - +')), (text) =>
    expectWhole(() => parseDuration(text)),
  );
  holds('a size is whole or refused', textOf(' ', ...wordsOf('1 0 . 99999 k M g p i b -')), (text) =>
    expectWhole(() => parseBytes(text)),
  );
  holds('CPUs are whole billionths or refused', textOf(' ', '1', '0', '.', '99999'), (text) =>
    expectWhole(() => parseCpus(text)),
  );
  holds('--since gives plain seconds', textOf(...wordsOf('1 0 2026- 02- 30 T : Z d h - . 99999999999')), (text) =>
    expect(attempt(() => secondsOf(text, { flag: 'since', now: 1.8e12 })) ?? '0').toMatch(/^\d+(\.\d+)?$/),
  );
  const days = fc.tuple(fc.constantFrom(2027, 2028), fc.integer({ min: 1, max: 12 }), fc.integer({ min: 27, max: 31 }));
  holds('--since takes exactly the dates that exist', days, ([year, month, day]) => {
    const time = Date.UTC(year, month - 1, day);
    const text = `${year}-${String(month).padStart(2, '0')}-${day}T00:00:00Z`;
    const expected = new Date(time).getUTCDate() === day ? String(time / 1000) : undefined;
    expect(attempt(() => secondsOf(text, { flag: 'since', now: 0 }))).toBe(expected);
  });
});

describe('words, ports, mounts and constraints', () => {
  const fields = fc.array(textOf('a', ',', '"', "'", ' ', '\\', '#', '\n', '$'), { minLength: 1, maxLength: 4 });
  holds('quoted fields come back', fields, (all) =>
    expect(splitCsv(all.map((field) => `"${field.replaceAll('"', '""')}"`).join())).toEqual(all),
  );
  holds('quoted words come back', fields, (all) =>
    expect(splitWords(all.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(' '))).toEqual(all),
  );
  holds('only a blank of ASCII ends a word', textOf('a', '\u00a0', '\u2003', '\ufeff'), (text) =>
    expect(splitWords(`a${text} b`)).toEqual([`a${text}`, 'b']),
  );
  const ports = textOf(...wordsOf('80 0 65535 65536 : : - / udp [::1] 127.0.0.1 target= published= , mode=host'));
  holds('ports are in range or refused', ports, (text) => {
    const ends = (attempt(() => parsePublish(text)) ?? []).slice(-2);
    const numbers = ends.flatMap(({ TargetPort, PublishedPort = 1 }) => [TargetPort, PublishedPort]);
    expect(numbers.filter((port) => !(port >= 1 && port <= 65_535))).toEqual([]);
  });
  const mountKeys = wordsOf('type src dst ro volume-label volume-opt tmpfs-size tmpfs-mode bind-recursive constructor');
  const mountField = fc.tuple(fc.constantFrom(...mountKeys), textOf(...wordsOf('bind tmpfs /a = 1 " __proto__')));
  holds('a mount has a target or is refused', fc.array(mountField, { maxLength: 4 }), (pairs) => {
    const text = ['dst=/d', ...pairs.map((pair) => pair.join('='))].join();
    expect(attempt(() => parseMount(text))?.Target).not.toBe('');
  });
  test.each(['a', 'constructor', 'toString', '__proto__'])("a mount's label and option %s come back", (key) => {
    const { Labels, DriverConfig } = parseMount(`dst=/d,volume-label=${key}=x,volume-opt=${key}=x`).VolumeOptions;
    expect([Object.keys(Labels), Object.keys(DriverConfig.Options)]).toEqual([[key], [key]]);
  });
  const node = {
    id: 'n',
    role: 'worker',
    spec: { Labels: { a: 'b' } },
    status: { addr: '10.0.0.1' },
    description: { hostname: 'h', platform: { os: 'linux', architecture: 'x86_64' }, engine: { labels: {} } },
  };
  const keys = wordsOf('node.labels.a node.labels.constructor engine.labels.__proto__ node.ip node.hostname NODE.ROLE');
  const constraints = fc.tuple(fc.constantFrom(...keys), textOf(' ', ...wordsOf('b 10.0.0. 1 / 8 :: * worker')));
  holds('== and != never both hold', constraints, ([key, value]) => {
    if (attempt(() => parseConstraint(`${key}==${value}`)) === undefined) return;
    expect(constraintsMatch([`${key}==${value}`, `${key}!=${value}`], node)).toBe(false);
  });
});

describe('images and routes', () => {
  const names = textOf(
    ...wordsOf('a b / / library/ docker.io/ index.docker.io/ localhost x.y : 5000 _ - A'),
    `@sha256:${'1'.repeat(64)}`,
  );
  holds("an image's full and short name come back", names, (text) => {
    const reference = attempt(() => parseImageReference(text));
    if (reference === undefined) return;
    expect([canonicalName(reference), familiarName(reference)].map(parseImageReference)).toEqual([
      reference,
      reference,
    ]);
  });
  const option = fc.constantFrom(
    ...wordsOf('strip=true tls=off tls=internal tls=auto auth=s strip_auth=true allow=10.0.0.1 allow=::1/64'),
    ...wordsOf('protocol=h2c certificate=c compress=true sticky=true'),
  );
  const header = textOf(...wordsOf('% 2C 25 20 c2 %a0 %ed%a0%80 %e0%80%80 : = é')).map(
    (text) => `header=Server:${text}`,
  );
  const address = fc.constantFrom('a.test:80', '*.a.test/x/y:8', 'a.localhost:1', 'host=a.test,redirect=b.test');
  holds('a route comes back', fc.tuple(address, fc.array(fc.oneof(option, header), { maxLength: 3 })), (parts) => {
    const route = attempt(() => parseRoute(parts.flat().join()));
    if (route !== undefined) expect(parseRoute(formatRoute(route))).toEqual(route);
  });
});

describe('templates', () => {
  const context = {
    Service: { ID: 'id', Name: 'web', Labels: {} },
    Node: { ID: 'node', Hostname: 'host', Platform: { Architecture: 'x86_64', OS: 'linux' } },
    Task: { ID: 'task', Name: 'web.1', Slot: '1' },
  };
  const word = fc.constantFrom(
    ...wordsOf('. .Service .Service.Name .Service.Labels .Task.Slot .constructor "a" "%9s" "%02d" "%.1f" ` 1 -1 nil'),
    ...wordsOf('$ $x := = | ( ) if else end range with break continue /* */ - constructor'),
    ...wordsOf('index join len printf eq lt json pad truncate split'),
  );
  const action = fc.array(word, { maxLength: 5 }).map((words) => `{{${words.join(' ')}}}`);
  const templates = fc
    .array(fc.oneof(action, fc.constantFrom('{{end}}', 'x', '{', '}}')), { maxLength: 4 })
    .map((parts) => parts.join(''));
  const expand = (text: string) => expandTemplate(text, context, 'env');
  holds("a spec's template that passes the check expands", templates, (text) => {
    const isChecked = attempt(() => [checkTemplate(text, 'env')]) !== undefined;
    expect(isChecked ? expand(text) : (attempt(() => expand(text)) ?? '')).toBeTypeOf('string');
  });
  holds('--format renders or is refused', templates, (text) =>
    expect(attempt(() => compileTemplate(text).render(context)) ?? '').toBeTypeOf('string'),
  );
  holds('printf fills a verb or refuses it', textOf(...wordsOf('0 - + # . 2 s d x f b *')), (verb) =>
    expect(attempt(() => expand(`{{printf "%${verb}" 7}}`)) ?? '').not.toContain('%'),
  );
  holds('an escaped text comes back', textOf('{', '}', '"', '-', ' ', 'a'), (text) =>
    expect(expand(escapeTemplate(text))).toBe(text),
  );
  holds('a comment says nothing', textOf('a', ' ', '"', '`', '}}', "'"), (text) =>
    expect(expand(`a{{/* ${text} */}}b`)).toBe('ab'),
  );
  holds('a doubled $ comes back', textOf('$', '{', '}', 'A', ':-'), (text) =>
    expect(interpolate(text.replaceAll('$', '$$$$'), {})).toBe(text),
  );
});

describe('schedules', () => {
  const field = fc.oneof(fc.constant('*'), fc.constant('*'), textOf(...wordsOf('* * / 0 1 2 5 30 - , L # W ? mon')));
  const zones = fc.constantFrom(
    ...wordsOf('UTC Europe/Berlin America/Santiago Australia/Lord_Howe Africa/Casablanca Antarctica/Troll'),
    'Asia/Kathmandu',
  );
  const clockChanges = wordsOf('03-28T01:00 10-31T01:00 04-03T15:00 10-02T15:30 09-05T04:00');
  const times = fc.oneof(
    fc.integer({ min: Date.UTC(2026, 0), max: Date.UTC(2030, 0) }),
    fc
      .tuple(fc.constantFrom(...clockChanges), fc.integer({ min: -1e7, max: 1e7 }))
      .map(([change, offset]) => Date.parse(`2027-${change}Z`) + offset),
  );
  const fields = fc.array(field, { minLength: 5, maxLength: 5 });
  holds('a schedule is refused, or due later', fc.tuple(fields, zones, times), ([all, zone, time]) => {
    const due = attempt(() => parseCron(cronText(all.join(' ')), zone))?.(time);
    expect(due ?? Number.POSITIVE_INFINITY).toBeGreaterThan(time);
  });
  const daily = fc.tuple(fc.nat(59), fc.nat(23), zones, times);
  holds('a daily job runs once on each local day', daily, ([minute, hour, zone, time]) => {
    const next = parseCron(`${minute} ${hour} * * *`, zone);
    const dayOf = (at: number) => Math.floor((at + offsetAt(at, zone)) / 86_400_000);
    expect(dayOf(next(next(time))) - dayOf(next(time))).toBe(1);
  });
});

describe('streams and packets', () => {
  /** Feeds the bytes to a reader in chunks of this size, and returns all that it yields. */
  async function readInChunks(reader, bytes: Uint8Array, size: number) {
    async function* chunks() {
      for (let at = 0; at < bytes.length; at += size) yield Buffer.from(bytes.subarray(at, at + size));
    }
    const items = [];
    for await (const item of reader(chunks())) items.push(item);
    return items;
  }
  const withSize = (inputs) => fc.tuple(inputs, fc.integer({ min: 1, max: 40 }));
  const frames = fc.array(
    fc
      .tuple(fc.constantFrom('stdout', 'stderr'), fc.uint8Array())
      .map(([stream, bytes]) => ({ stream, payload: Buffer.from(bytes) })),
  );
  holds('frames come back', withSize(frames), async ([all, size]) => {
    const bytes = Buffer.concat(all.map(({ stream, payload }) => frame(stream, payload)));
    expect(await readInChunks(demultiplex, bytes, size)).toEqual(all);
  });
  holds(
    'any bytes are frames or an error',
    withSize(fc.uint8Array({ max: 4, maxLength: 40 })),
    async ([bytes, size]) => {
      const result = await readInChunks(demultiplex, bytes, size).catch((error) => error);
      expect(Array.isArray(result) || result instanceof ClusterError).toBe(true);
    },
  );
  holds('lines lose no byte', withSize(fc.uint8Array({ max: 12 })), async ([bytes, size]) => {
    const lines = await readInChunks(lineFrames, bytes, size);
    expect(Buffer.concat(lines.map(({ payload }) => payload))).toEqual(Buffer.from(bytes));
  });
  holds('JSON lines come back', withSize(fc.array(fc.string({ unit: 'grapheme' }))), async ([all, size]) => {
    const bytes = Buffer.from(all.map((text) => JSON.stringify(text)).join('\n'));
    expect(await readInChunks(jsonLines, bytes, size)).toEqual(all);
  });
  const damage = fc.array(fc.tuple(fc.nat(60), fc.nat(255)), { maxLength: 3 });
  holds('the reply to a damaged DNS query fits and can be read', fc.tuple(damage, fc.nat(100)), ([changes, count]) => {
    const additionals = [{ name: '.', type: 'OPT', udpPayloadSize: 1232 }];
    const packet = encode({ id: 1, questions: [{ name: 'tasks.web', type: 'A' }], additionals });
    for (const [at, value] of changes) packet[at % packet.length] = value;
    const query = readQuery(packet);
    if ('refuse' in query) return;
    const records = Array(count).fill({ type: 1, data: Buffer.of(10, 0, 0, 1) });
    const reply = writeReply(query, { rcode: 0, records }, query.udpBytes);
    expect([reply.length <= query.udpBytes, decode(reply).id]).toEqual([true, query.id]);
  });
});

describe('.dockerignore', () => {
  const names = textOf(' ', ...wordsOf('a * ? [ ] ! # \\ . - ^')).filter(
    (name) => name.trim() === name && !/^\.{0,2}$/.test(name),
  );
  holds("a file's rule ignores it", names, (name) => expect(isIgnored(writeRule(name), name)).toBe(true));
  holds('any rules are read or refused', textOf('\n', ...wordsOf('a * ** / ? [ ] ! \\ - ^ ( +')), (rules) =>
    expect(attempt(() => isIgnored(rules, 'a/a')) ?? false).toBeTypeOf('boolean'),
  );
});

test.each([
  ['a duration', () => parseDuration(`${'1ms'.repeat(30_000)}x`)],
  ['a size', () => parseBytes(`${'1'.repeat(60_000)}x`)],
  ['a port', () => parsePublish(`${'['.repeat(60_000)}:::`)],
  ['a constraint', () => parseConstraint(`a${' '.repeat(60_000)}b==${'a'.repeat(60_000)}!`)],
  ['an image', () => parseImageReference(`${'a-'.repeat(250)}.${'a'.repeat(40)}!/b`)],
  ['a template with blanks', () => checkTemplate(`{{a${' '.repeat(60_000)}!}}`, 'env')],
  ['a template with pipes', () => checkTemplate(`{{1${'|print'.repeat(20_000)}}}`, 'env')],
  ['a template with fields', () => checkTemplate(`{{${'.a'.repeat(50_000)}}}`, 'env')],
  ['an interpolation', () => interpolate('${A:-'.repeat(20_000), {})],
])('%s that is long and wrong is refused, and overflows no stack', (_, parse) => {
  expect(attempt(() => [parse()])).toBeUndefined();
});
