/** The wire formats of log servers, following Docker's log drivers. */

import { deflateSync, gzipSync } from 'node:zlib';
import { unreachable } from '../../../lib/assert.ts';
import { defined } from '../../../lib/defined.ts';
import { ClusterError } from '../../../lib/errors.ts';
import type { Random } from '../../../lib/random.ts';
import type { Labels } from '../../../model/spec.ts';
import { expandTag, type LogTarget } from '../../../model/values/log-targets.ts';
import { TemplateBudget } from '../../../model/values/template-budget.ts';
import { followRedirects, type HttpResponse, redirectsWithBody } from '../../outbound/http.ts';
import type { Outbound } from '../../outbound/outbound.ts';
import type { StoredLine } from '../line.ts';
import { type Connection, StreamConnection, UdpConnection } from './connection.ts';
import { EventTime, pack } from './message-pack.ts';
import { journalSender, localSyslogSender } from './node-senders.ts';
import { hasText, inPieces, type LogSender, type SenderOptions, severityOf, type TargetOf, textOf } from './sender.ts';

export function createSender(target: LogTarget, options: SenderOptions): LogSender {
  const extras = extrasOf(target, options);
  switch (target.driver) {
    case 'syslog':
      return (target.address.transport === 'unixgram' ? localSyslogSender : syslogSender)(target, options);
    case 'journald':
      return journalSender(target, options);
    case 'gelf':
      return gelfSender(target, options, extras);
    case 'fluentd':
      return fluentdSender(target, options, extras);
    case 'loki':
      return lokiSender(target, options, extras);
    default:
      return unreachable(target);
  }
}

/** Returns the container's labels and variables that the options name. */
function extrasOf({ labelNames, variableNames }: LogTarget, { facts, variables }: SenderOptions): Labels {
  const known = new Map(variables.map((entry) => [entry.split('=', 1)[0], entry.slice(entry.indexOf('=') + 1)]));
  return Object.fromEntries([
    ...labelNames.flatMap((name) =>
      Object.hasOwn(facts.ContainerLabels, name) ? [[name, facts.ContainerLabels[name]]] : [],
    ),
    ...variableNames.flatMap((name) => (known.has(name) ? [[name, known.get(name)]] : [])),
  ]) as Labels;
}

function connectionTo(target: TargetOf<'syslog' | 'gelf'>, outbound: Outbound): Connection {
  const { address: to } = target;
  if (to.transport === 'udp') return new UdpConnection(to, outbound);
  return new StreamConnection({ to, outbound, ...(target.driver === 'syslog' ? { tls: target.tls } : {}) });
}

/** The longest text that fits into a datagram together with its header. */
const syslogUdpBytesMax = 60_000;

function syslogSender(target: TargetOf<'syslog'>, { facts, outbound }: SenderOptions): LogSender {
  const connection = connectionTo(target, outbound);
  const tag = expandTag(target.tag, facts);
  const isCounted = target.address.transport === 'tls' && target.format.startsWith('rfc5424');
  const frame = (line: StoredLine) => {
    const text = Buffer.from(syslogLine(target, line, { tag, host: facts.Node.Hostname }));
    if (target.address.transport === 'udp') return text;
    return isCounted ? Buffer.concat([Buffer.from(`${text.length} `), text]) : Buffer.concat([text, Buffer.from('\n')]);
  };
  return {
    close: () => connection.close(),
    async send(lines, signal) {
      const isUdp = target.address.transport === 'udp';
      const frames = (isUdp ? inPieces(lines, syslogUdpBytesMax) : lines).filter(hasText).map(frame);
      if (isUdp) for (const one of frames) await connection.write(one, signal);
      else if (frames.length > 0) await connection.write(Buffer.concat(frames), signal);
    },
  };
}

interface Origin {
  readonly tag: string;
  readonly host: string;
}

/** Formats a line for syslog. Unlike Docker, uses the line's own timestamp and the node's name. */
export function syslogLine(
  { facility, format }: Pick<TargetOf<'syslog'>, 'facility' | 'format'>,
  line: StoredLine,
  { tag, host }: Origin,
): string {
  const priority = `<${facility * 8 + severityOf(line)}>`;
  if (format === 'rfc5424' || format === 'rfc5424micro') {
    const time = format === 'rfc5424' ? `${line.time.slice(0, 19)}Z` : `${line.time.slice(0, 26)}Z`;
    return `${priority}1 ${time} ${host} ${tag} ${process.pid} ${tag} - ${textOf(line)}`;
  }
  const at = new Date(Date.parse(line.time));
  const [, month, day, , time] = at.toString().split(' ');
  const stamp = `${month} ${String(Number(day)).padStart(2)} ${time}`;
  return `${priority}${stamp} ${format === 'rfc3164' ? `${host} ` : ''}${tag}[${process.pid}]: ${textOf(line)}`;
}

const datagramBytesMax = 1_420;
const chunkBytes = 1_408;
const chunksMax = 128;
/** The longest text that fits into GELF's chunks even if JSON escapes every byte. */
const gelfPieceBytes = 24 * 1024;

function gelfSender(target: TargetOf<'gelf'>, { facts, outbound, random }: SenderOptions, extras: Labels): LogSender {
  const connection = connectionTo(target, outbound);
  const fields = {
    _container_id: facts.FullID,
    _container_name: facts.Name,
    _image_id: facts.ImageFullID,
    _image_name: facts.ImageName,
    _command: facts.Command,
    _tag: expandTag(target.tag, facts),
    ...Object.fromEntries(Object.entries(extras).map(([name, value]) => [`_${name}`, value])),
  };
  const message = (line: StoredLine) =>
    Buffer.from(
      JSON.stringify({
        version: '1.1',
        host: facts.Node.Hostname,
        short_message: textOf(line),
        timestamp: Date.parse(line.time) / 1000,
        level: severityOf(line),
        ...fields,
      }),
    );
  const whole = (line: StoredLine) => datagrams(compressed(message(line), target.compression), random);
  const wholeOrCut = (line: StoredLine) => {
    const parts = whole(line);
    return parts.length > 0 ? parts : inPieces([line], gelfPieceBytes).filter(hasText).flatMap(whole);
  };
  return {
    close: () => connection.close(),
    async send(lines, signal) {
      const texts = lines.filter(hasText);
      if (target.address.transport === 'udp') {
        for (const part of texts.flatMap(wholeOrCut)) await connection.write(part, signal);
      } else if (texts.length > 0) {
        await connection.write(Buffer.concat(texts.flatMap((line) => [message(line), Buffer.from([0])])), signal);
      }
    },
  };
}

function compressed(data: Buffer, how: TargetOf<'gelf'>['compression']): Buffer {
  if (how === 'none') return data;
  return how === 'gzip' ? gzipSync(data, { level: 1 }) : deflateSync(data, { level: 1 });
}

/**
 * Packs a GELF message into one datagram, or into numbered chunks. Returns none if the message
 * needs too many chunks.
 */
export function datagrams(data: Buffer, random: Random): readonly Buffer[] {
  if (data.length <= datagramBytesMax) return [data];
  const count = Math.ceil(data.length / chunkBytes);
  if (count > chunksMax) return [];
  const id = random.bytes(8);
  return Array.from({ length: count }, (_, at) =>
    Buffer.concat([
      ...[Buffer.from([0x1e, 0x0f]), id, Buffer.from([at, count])],
      data.subarray(at * chunkBytes, (at + 1) * chunkBytes),
    ]),
  );
}

function fluentdSender(
  target: TargetOf<'fluentd'>,
  { facts, outbound, random }: SenderOptions,
  extras: Labels,
): LogSender {
  const connection = new StreamConnection({ to: target.address, outbound });
  const tag = expandTag(target.tag, facts);
  const entry = (line: StoredLine) => {
    const ms = Date.parse(line.time);
    const seconds = Math.floor(ms / 1000);
    const time = target.isPrecise ? new EventTime(seconds, Number(line.time.slice(20, 29))) : seconds;
    const own = {
      container_id: facts.FullID,
      container_name: `/${facts.Name}`,
      source: line.stream,
      log: textOf(line),
    };
    return [time, { ...own, ...extras }];
  };
  return {
    close: () => connection.close(),
    async send(lines, signal) {
      const entries = lines.map(entry);
      if (!target.isAcknowledged) return connection.write(pack([tag, entries, {}]), signal);
      const chunk = Buffer.from(random.bytes(16)).toString('base64');
      await connection.exchange(pack([tag, entries, { chunk }]), chunk, signal);
    },
  };
}

/**
 * Creates the sender for Loki. Each label set creates a costly Loki stream, so no label may vary
 * per task. The slot serves as the container name.
 */
function lokiSender(target: TargetOf<'loki'>, { facts, outbound }: SenderOptions, extras: Labels): LogSender {
  const { 'com.docker.stack.namespace': stack } = facts.ContainerLabels;
  const named = Object.entries(extras).map(([name, value]) => [name.replace(/\W/g, '_'), value] as const);
  const budget = new TemplateBudget();
  const labels = {
    host: facts.Node.Hostname,
    swarm_service: facts.Service.Name,
    ...defined({ swarm_stack: stack }),
    container_name: facts.Name.replace(/\.[^.]*$/, ''),
    ...Object.fromEntries(named),
    ...Object.fromEntries(
      Object.entries(target.labels).map(([name, value]) => [name, expandTag(value, facts, budget)]),
    ),
  };
  const headers = { 'Content-Type': 'application/json', ...defined({ 'X-Scope-OrgID': target.tenant || undefined }) };
  // The user and password are part of the URL, so a redirect to another host goes without them.
  const push = (body: string, signal: AbortSignal) =>
    followRedirects(
      new URL(target.url),
      (url) => outbound.send({ method: 'POST', url, headers, body, signal }),
      redirectsWithBody,
    );
  const values = (lines: readonly StoredLine[]) => lines.map((line) => [nanosOf(line.time), textOf(line)]);
  return {
    close() {},
    async send(lines, signal) {
      const streams = (['stdout', 'stderr'] as const)
        .map((source) => ({ source, own: lines.filter(({ stream }) => stream === source) }))
        .filter(({ own }) => own.length > 0)
        .map(({ source, own }) => ({ stream: { ...labels, source }, values: values(own) }));
      const answer = await push(JSON.stringify({ streams }), signal);
      if (answer.status >= 200 && answer.status < 300) return answer.discard();
      // Only these statuses refuse the lines themselves. After a 401 or a proxy's 404, the lines
      // can still arrive.
      const isRetryable = ![400, 413, 422].includes(answer.status);
      throw new ClusterError(isRetryable ? 'unavailable' : 'invalid', `${answer.status} ${await startOf(answer)}`);
    },
  };
}

/** Reads only the first chunk, because a server could answer without end. */
async function startOf(answer: HttpResponse): Promise<string> {
  for await (const chunk of answer.stream()) return chunk.toString('utf8', 0, 200).trim();
  return '';
}

/** Converts an RFC 3339 time with nine digits to nanoseconds since the epoch. */
function nanosOf(time: string): string {
  return `${Math.floor(Date.parse(time) / 1000)}${time.slice(20, 29)}`;
}
