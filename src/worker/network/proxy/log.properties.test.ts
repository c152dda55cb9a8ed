import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { damageBytes, holds, textOf } from '../../../../test/support/properties.ts';
import { rights } from '../../../rpc/callers.ts';
import { decodeNodeFrame } from '../../../rpc/codec.ts';
import { hasDropped, logOf, parseRequest } from './log.ts';

/** HAProxy cuts a line at this length. */
const lineCharsMax = 3072;
/** A visitor chooses the host, the method and the path, within what HAProxy and its configuration let through. */
const requests = fc.record({
  at: fc.integer({ min: 1e12, max: 2e12 }),
  durationMs: fc.nat(),
  status: fc.constantFrom(101, 200, 404, 503),
  client: fc.oneof(fc.ipV4(), fc.ipV6()),
  host: fc.constantFrom('a.test', '-', 'a'.repeat(254), `[${'a'.repeat(1500)}]`, `[${'a'.repeat(3000)}]`),
  userAgent: textOf('a', ' ', '|', '}', '{', '#', '#41', ',', 'ü', '\x1b'),
  method: fc.constantFrom('GET', 'events', '1.1', 'M'.repeat(1500)),
  path: fc.oneof(
    textOf('/', 'a', '%20', '#0A', '"', '\\', '?hush', ';hush', 'p'.repeat(300)).map((rest) => `/${rest}`),
    fc.constantFrom('*', 'dropped', '/ 3 events dropped'),
  ),
});
const lists = fc.array(requests, { minLength: 1, maxLength: 5 });

function writeLine({ at, durationMs, status, client, host, userAgent, method, path }, number: number): string {
  const encode = (found: string) => Buffer.from(found).toString('hex').toUpperCase().replace(/../g, '#$&');
  const details = `{5,1,-,{${userAgent.replace(/[^ -z]|#/g, encode)}|/from?hush|}}`;
  const line = `7.${number} last ${at}+0 ${durationMs} ${status} -- t1:80 ${client} ${host} ${details} ${method} ${path}`;
  return line.slice(0, lineCharsMax);
}

const writeRing = (list) => `${list.map(writeLine).join('\n')}\n`;

function expectManagerAccepts(ring: string): void {
  const frame = { kind: 'message', message: { kind: 'routeLog', log: logOf(ring, {}) } };
  expect(() => decodeNodeFrame(JSON.parse(JSON.stringify(frame)))).not.toThrow();
}

holds("a visitor's words change no other field, and no query or session id is kept", requests, (request) => {
  const { host, userAgent, method, path, ...numbers } = request;
  const read = parseRequest(writeLine(request, 1));
  expect(read).toMatchObject({ ...numbers, id: '7.1', taskId: 't1' });
  expect([host.startsWith(read.host), method.startsWith(read.method), path.startsWith(read.path)]).not.toContain(false);
  if (`${host}${method}${path}`.length < 256 && !/[?; ]/.test(path)) expect(read).toMatchObject({ host, method, path });
  if (host.length < 256) expect(read.userAgent ?? '').toBe(userAgent);
  expect(JSON.stringify(read)).not.toContain('hush');
});

holds('no visitor spoils the answer for a manager, or feigns a loss of lines', lists, (list) => {
  expectManagerAccepts(writeRing(list));
  expect(hasDropped(writeRing(list))).toBe(false);
  expect(hasDropped(`${writeRing(list)}2 events dropped\n${writeRing(list)}`)).toBe(true);
});

holds(
  'no damaged line spoils the answer for a manager',
  damageBytes(lists.map((list) => Buffer.from(writeRing(list.map((request) => ({ ...request, host: 'a.test' })))))),
  (bytes) => expectManagerAccepts(bytes.toString()),
);

holds('who follows the cursor gets each request once', fc.tuple(lists, lists), ([earlier, later]) => {
  const first = logOf(writeRing(earlier), {});
  const ring = writeRing([...earlier, ...later]);
  const second = logOf(ring, { after: first.cursor });
  const listTimes = (list) => list.map(({ at }) => at).sort((a, b) => a - b);
  expect([first.requests, second.requests].map(listTimes)).toEqual([earlier, later].map(listTimes));
  expect(second.hasGap).toBe(false);
  expect(logOf(ring, { after: second.cursor }).requests).toEqual([]);
});

const start = '1.1 last 1000+0 5 404 -- <NOSRV> 192.0.2.1';

test('a request for a very long host in brackets leaves the log readable', () => {
  expectManagerAccepts(`${start} [${'a'.repeat(1500)}] GET /`);
});

test('the largest answer that visitors can cause fits into a message of a worker', () => {
  const [id, address, header] = ['i'.repeat(25), `${'ffff:'.repeat(7)}ffff`, '#01'.repeat(200)];
  const details = `{1000000,1000,${btoa('u'.repeat(128))},{${header}|${header}|${header}}}`;
  const end = `${id}:80/${id} ${address} ${'h'.repeat(254)} ${details} ${'M'.repeat(32)} /${'"'.repeat(300)}`;
  const lines = Array.from({ length: 1_000 }, (_, at) => `1.${at} last 1800000000000+0 1000 502 PH ${end}`);
  const log = logOf(lines.join('\n'), {});
  expect(log.requests).toHaveLength(1_000);
  expect(Buffer.byteLength(JSON.stringify(log))).toBeLessThan(rights.worker.messageBytesMax - 1_000);
});

test("a request that ends in HAProxy's words for a loss is no loss", () => {
  expect(hasDropped(`${start} a.test events dropped\n`)).toBe(false);
  expect(hasDropped('1 event dropped\n')).toBe(true);
});

test('a line that ends before its numbers is no request', () => {
  expect(logOf('1.1 last 1000+', {}).requests).toEqual([]);
});
