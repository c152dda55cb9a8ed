import { defined } from '../lib/defined.ts';
import { invalid } from '../lib/errors.ts';
import { portSources } from '../model/rules/service.ts';
import type { PortConfig } from '../model/spec.ts';
import { parseAddress } from '../model/values/ip.ts';
import { splitCsv } from './file/values.ts';

const protocols = ['tcp', 'udp', 'sctp'];

type Optional = 'PublishedPort' | 'HostIP' | 'Source';

/**
 * A port with all fields that Docker's CLI sends. `HostIP` and `Source`, which it does not know,
 * are optional.
 */
export type FullPort = Required<Omit<PortConfig, 'Name' | Optional>> & Pick<PortConfig, Optional>;

/**
 * Parses `--publish`: in the long form if the text has `key=value` fields, else in the short form.
 */
export function parsePublish(text: string): FullPort[] {
  return text.includes('=') ? [parseLongPort(text)] : parseShortPort(text);
}

const longFields: Readonly<Record<string, (value: string, parts: PortParts) => void>> = {
  protocol: (value, parts) => {
    parts.protocol = checkProtocol(value);
  },
  mode: (value, parts) => {
    parts.mode = checkMode(value);
  },
  target: (value, parts) => {
    parts.target = portNumber(value, 'target');
  },
  published: (value, parts) => {
    parts.published = portNumber(value, 'published');
  },
  host_ip: (value, parts) => {
    parts.hostIp = checkHostIp(value);
  },
  source: (value, parts) => {
    parts.source = checkSource(value);
  },
};

function parseLongPort(text: string): FullPort {
  const parts: PortParts = { target: 0, published: 0, protocol: 'tcp', mode: 'ingress' };
  for (const field of splitCsv(text)) {
    const [key = '', value] = splitOnce(field.toLowerCase(), '=');
    if (value === undefined || value === '') throw invalid(`invalid field: ${field}`);
    const read = Object.hasOwn(longFields, key) ? longFields[key] : undefined;
    if (read === undefined) throw invalid(`invalid field key ${key}`);
    read(value, parts);
  }
  if (parts.target === 0) throw invalid("missing mandatory field 'target'");
  return port(parts);
}

/**
 * Checks an address of a host, and returns it without brackets. Returns an empty string for the
 * address that means all addresses.
 */
export function checkHostIp(text: string): string {
  const address = removeBrackets(text);
  const parsed = parseAddress(address);
  if (parsed === undefined) throw invalid(`invalid host_ip (${text}): value must be an IP address`);
  return parsed.value === 0n ? '' : address;
}

/** The address with which a stack file opens a port to all on purpose. */
export const allAddresses = '0.0.0.0';

/** Whether the text is 0.0.0.0, or one of the ways to write that in IPv6. */
export function isAllAddresses(text: string): boolean {
  return parseAddress(removeBrackets(text))?.value === 0n;
}

function removeBrackets(address: string): string {
  return address.replace(/^\[(.*)\]$/, '$1');
}

function checkSource(value: string): NonNullable<PortConfig['Source']> {
  const source = portSources.find((one) => one === value);
  if (source !== undefined) return source;
  throw invalid(`invalid source value (${value}): must be one of ${portSources.join(', ')}`);
}

function checkProtocol(value: string): string {
  if (!protocols.includes(value)) throw invalid(`invalid protocol value '${value}'`);
  return value;
}

function checkMode(value: string): string {
  if (value === 'ingress' || value === 'host') return value;
  throw invalid(`invalid publish mode value (${value}): must be either 'ingress' or 'host'`);
}

function portNumber(value: string, field: string): number {
  const parsed = /^\d+$/.test(value) ? Number(value) : Number.NaN;
  if (!(parsed <= 65_535)) throw invalid(`invalid ${field} port (${value}): value must be a port number`);
  return parsed;
}

interface PortParts {
  target: number;
  published: number;
  protocol: string;
  mode: string;
  hostIp?: string;
  source?: PortConfig['Source'];
}

function port({ protocol, target, published, mode, hostIp = '', source }: PortParts): FullPort {
  return {
    Protocol: protocol,
    TargetPort: target,
    ...(published === 0 ? {} : { PublishedPort: published }),
    PublishMode: mode,
    ...(hostIp === '' ? {} : { HostIP: hostIp }),
    ...defined({ Source: source }),
  };
}

/** Splits `[ip:][published[-last]:]target[-last][/protocol]`. The protocol's default is tcp. */
export function splitShortPort(text: string): Readonly<Record<'hostIp' | 'published' | 'target' | 'protocol', string>> {
  const [address = '', protocolText = ''] = splitOnce(text, '/');
  const protocol = checkProtocol(protocolText.toLowerCase() || 'tcp');
  const parts = /^(?:(\[[^\]]*\]|[^:]*):)?(?:([^:]*):)?([^:]+)$/.exec(address);
  if (parts === null) throw invalid(`invalid publish opts format (should be name=value but got '${text}')`);
  const [, first = '', second, target = ''] = parts;
  return { hostIp: second === undefined ? '' : first, published: second ?? first, target, protocol };
}

/** Parses the short form of a port, which may be a range. */
export function parseShortPort(text: string): FullPort[] {
  const { hostIp: hostIpText, published: publishedText, target: targetText, protocol } = splitShortPort(text);
  const hostIp = hostIpText === '' ? '' : checkHostIp(hostIpText);
  const target = portRange(targetText, text);
  // 0 means any free port.
  const published = /^0*$/.test(publishedText) ? undefined : portRange(publishedText, text);
  const targets = target.last - target.first;
  const count = published === undefined ? targets : published.last - published.first;
  if (count !== targets && targets > 0) {
    throw invalid(`invalid ranges specified for container and host Ports: ${text}`);
  }
  const ports: FullPort[] = [];
  for (let offset = 0; offset <= count; offset++) {
    ports.push(
      port({
        target: target.first + (targets > 0 ? offset : 0),
        published: published === undefined ? 0 : published.first + offset,
        protocol,
        mode: 'ingress',
        hostIp,
      }),
    );
  }
  return ports;
}

function portRange(text: string, whole: string): { first: number; last: number } {
  const match = /^(\d+)(?:-(\d+))?$/.exec(text);
  const first = Number(match?.[1]);
  const last = Number(match?.[2] ?? match?.[1]);
  if (match === null || first < 1 || last > 65_535 || last < first) {
    throw invalid(`invalid containerPort or hostPort: ${whole}`);
  }
  return { first, last };
}

export function splitOnce(text: string, separator: string): [string] | [string, string] {
  const at = text.indexOf(separator);
  return at < 0 ? [text] : [text.slice(0, at), text.slice(at + separator.length)];
}
