/**
 * Decides the address of each port for which the file names none. A port that has an address keeps
 * it. A new port of a database, and one that bypasses a route's `auth` or `allow`, gets 127.0.0.1.
 * A port that is open already stays open, because its clients would lose it in a deploy that
 * succeeds. Pure.
 */

import { joinWithAnd } from '../../lib/listed.ts';
import { printable } from '../../lib/text.ts';
import type { ApiService } from '../../model/messages/api-types.ts';
import { describeBypassingPort, listBypassedRoutes } from '../../model/routes/bypass.ts';
import { listProtections, routeAddress } from '../../model/routes/route.ts';
import { isDatabasePort } from '../../model/services/database-ports.ts';
import { ownLabels } from '../../model/services/labels.ts';
import { findOrigins, getPortNumber, isSameEntrance, loopback } from '../../model/services/port-addresses.ts';
import { namedPortsMax } from '../../model/services/service.ts';
import type { PortConfig, ServiceSpec } from '../../model/spec.ts';
import { hostIpOf, publishMode } from '../../model/values/ports.ts';
import type { ServicePlan } from '../convert.ts';
import type { ServiceEntry, StackFile } from '../file/document.ts';
import { allAddresses, isAllAddresses } from '../ports.ts';
import type { Notice } from './notices.ts';

/** A port that is published now, and the service that has it. */
interface PresentPort {
  readonly port: PortConfig;
  readonly spec: ServiceSpec;
}

/** What a port of the file has been until now. */
interface PortPast {
  readonly addresses: readonly string[];
  /** The ports with its number that are open on all addresses. */
  readonly open: readonly PresentPort[];
  /** The file named its address when a deploy last wrote the service. */
  readonly wasNamed: boolean;
}

interface SettledPort {
  /** One for each address. */
  readonly ports: readonly PortConfig[];
  readonly notice?: Pick<Notice, 'kind' | 'text'>;
}

/** Gives such ports their address, and says so. `existing` are the stack's services now. */
export function settlePorts(
  file: StackFile,
  planned: readonly ServicePlan[],
  existing: readonly ApiService[],
): { readonly services: readonly ServicePlan[]; readonly notices: readonly Notice[] } {
  const notices: Notice[] = [];
  const released = listReleasedPorts(planned, existing);
  const services = planned.map((service) => {
    const { key, spec } = service;
    const own = existing.find(({ Spec }) => Spec.Name === spec.Name);
    const Ports = spec.EndpointSpec?.Ports?.flatMap((port) => {
      if (port.HostIP !== undefined || isOpenedOnPurpose(port, file.services[key] ?? {}, spec)) return port;
      const { ports, notice } = settlePort(port, spec, readPast(port, spec, own, released));
      if (notice) notices.push({ ...notice, text: printable(notice.text), services: [key] });
      return ports;
    });
    return Ports ? { ...service, spec: { ...spec, EndpointSpec: { ...spec.EndpointSpec, Ports } } } : service;
  });
  return { services, notices };
}

/**
 * Lists each service's `NamedPorts`, by its name: the ports that the file puts on 127.0.0.1, and
 * that would be there without that too. `planned` are the services before `settlePorts`.
 */
export function listNamedPorts(planned: readonly ServicePlan[]): ReadonlyMap<string, readonly number[]> {
  return new Map(
    planned.map(({ spec }) => {
      const named = getPorts(spec).filter((port) => port.HostIP === loopback && isClosedByDefault(port, spec));
      return [spec.Name, named.slice(0, namedPortsMax).map(getPortNumber)];
    }),
  );
}

function getPorts(spec: ServiceSpec | undefined): readonly PortConfig[] {
  return spec?.EndpointSpec?.Ports ?? [];
}

/** A port with a number that its service gives up, by a rename or to another service. */
interface ReleasedPort extends PresentPort {
  /** The file no longer has that service. */
  readonly isDropped: boolean;
}

function listReleasedPorts(planned: readonly ServicePlan[], existing: readonly ApiService[]): readonly ReleasedPort[] {
  return existing.flatMap(({ Spec: spec }) => {
    const next = planned.find((one) => one.spec.Name === spec.Name)?.spec;
    return getPorts(spec)
      .filter((port) => port.PublishedPort && !getPorts(next).some((other) => isSameEntrance(other, port)))
      .map((port) => ({ port, spec, isDropped: next === undefined }));
  });
}

function readPast(
  port: PortConfig,
  spec: ServiceSpec,
  own: ApiService | undefined,
  released: readonly ReleasedPort[],
): PortPast {
  const { origins, isSame } = findOrigins(port, getPorts(spec), getPorts(own?.Spec));
  const taken = isSame ? [] : released.filter((old) => isSameEntrance(old.port, port));
  const [addresses = []] = [origins, taken.map((old) => old.port)]
    .map((ports) => [...new Set(ports.flatMap(({ HostIP }) => hostIpOf(HostIP) ?? []))])
    .filter(({ length }) => length > 0);
  const ofOwn = own === undefined ? [] : getPorts(own.Spec).map((old) => ({ port: old, spec: own.Spec }));
  // A renamed service takes over the open ports of its old self.
  const open = [...ofOwn, ...taken.filter(({ isDropped }) => isDropped)].filter(
    (old) => isSameEntrance(old.port, port) && hostIpOf(old.port.HostIP) === undefined,
  );
  const named = own?.TsCluster?.Deployed?.NamedPorts ?? [];
  return { addresses, open, wasNamed: origins.some((old) => named.includes(getPortNumber(old))) };
}

function settlePort(port: PortConfig, spec: ServiceSpec, { addresses, open, wasNamed }: PortPast): SettledPort {
  if (addresses.length > 0) {
    const ports = addresses.map((HostIP) => ({ ...port, HostIP }));
    // The deploy that has closed the port by default has said so.
    if (!wasNamed && addresses.join() === loopback && isClosedByDefault(port, spec)) return { ports };
    const reason = 'a port keeps its address until the file names another';
    return { ports, notice: warnOfClosedPort(spec, port, addresses, reason) };
  }
  const isDatabase = isDatabasePort(spec, port.TargetPort);
  const isNewDatabase = isDatabase && !open.some((old) => old.port.TargetPort === port.TargetPort);
  const reason = isNewDatabase ? "it is a database's" : describeNewBypass(port, spec, open);
  if (reason !== undefined)
    return { ports: [{ ...port, HostIP: loopback }], notice: warnOfClosedPort(spec, port, [loopback], reason) };
  if (isDatabase) return { ports: [port], notice: warnOfOpenDatabase(spec, port) };
  // The file has not asked for this, so every deploy says it, and not only the leader once.
  const bypass = describeBypassingPort(spec, port);
  return bypass === undefined ? { ports: [port] } : { ports: [port], notice: { kind: 'open-port', text: bypass } };
}

function isClosedByDefault(port: PortConfig, spec: ServiceSpec): boolean {
  return isDatabasePort(spec, port.TargetPort) || listBypassedRoutes(spec, port).length > 0;
}

function warnOfClosedPort(
  { Name }: ServiceSpec,
  port: PortConfig,
  addresses: readonly string[],
  reason: string,
): Pick<Notice, 'kind' | 'text'> {
  const text = `${Name}: port ${getPortNumber(port)} is published only on ${joinWithAnd(addresses)} of the nodes, because ${reason}. Other services do not need it. To open it to all who can reach a node, ${adviseAddress(port, allAddresses)}`;
  return { kind: 'closed-port', text };
}

/** Whether the file names 0.0.0.0 for this port, or has the label that stands for that. */
function isOpenedOnPurpose(port: PortConfig, { ports = [] }: ServiceEntry, { Labels }: ServiceSpec): boolean {
  if (ownLabels.openPorts.read(Labels).includes(getPortNumber(port))) return true;
  return ports
    .filter(({ target, protocol = 'tcp' }) => target === port.TargetPort && protocol === port.Protocol)
    .filter(({ published }) => published === port.PublishedPort)
    .some(({ host_ip: address = '' }) => isAllAddresses(address));
}

/** Names a rule of a route that the port would bypass, unless an open port bypasses it already. */
function describeNewBypass(port: PortConfig, spec: ServiceSpec, open: readonly PresentPort[]): string | undefined {
  const bypassed = open.flatMap((old) => listBypassedRoutes(old.spec, old.port)).flatMap(listProtections);
  const route = listBypassedRoutes(spec, port).find((one) =>
    listProtections(one).some((rule) => !bypassed.includes(rule)),
  );
  return route && `it bypasses the "${listProtections(route).join('" and "')}" of route ${routeAddress(route)}`;
}

function warnOfOpenDatabase({ Name }: ServiceSpec, port: PortConfig): Pick<Notice, 'kind' | 'text'> {
  const text = `${Name}: this database's port ${port.TargetPort} is published to all who can reach a node, past the host's firewall. Other services do not need that: remove the port, or ${adviseAddress(port, loopback)}`;
  return { kind: 'open-database', text };
}

/** Says how the file gives a port this address. The short syntax has no mode, name or source. */
function adviseAddress(port: PortConfig, address: string): string {
  const { PublishedPort, TargetPort, Protocol, Name, Source } = port;
  if (publishMode(port) === 'host' || Name || Source) return `add "host_ip: ${address}" to it`;
  const protocol = Protocol === 'tcp' ? '' : `/${Protocol}`;
  return `write "${address}:${PublishedPort || ''}:${TargetPort}${protocol}" in its place`;
}
