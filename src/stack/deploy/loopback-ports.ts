/**
 * Publishes a database's port, and one that bypasses a route's `auth` or `allow`, on 127.0.0.1
 * unless the file names an address. A port that is open already stays open, because its clients
 * would lose it in a deploy that succeeds. Pure.
 */

import { printable } from '../../lib/text.ts';
import type { ApiService } from '../../model/messages/api-types.ts';
import { describeBypassingPort, listBypassedRoutes } from '../../model/routes/bypass.ts';
import { listProtections, routeAddress } from '../../model/routes/route.ts';
import type { PortConfig, ServiceSpec } from '../../model/spec.ts';
import { hostIpOf, portKey, publishMode } from '../../model/values/ports.ts';
import type { ServicePlan } from '../convert.ts';
import { isDatabasePort } from '../databases.ts';
import type { ServiceEntry, StackFile } from '../file/document.ts';
import { allAddresses, isAllAddresses } from '../ports.ts';
import type { Notice } from './notices.ts';

const loopback = '127.0.0.1';

/** A port that is published now, and the service that has it. */
interface PresentPort {
  readonly port: PortConfig;
  readonly spec: ServiceSpec;
}

interface SettledPort {
  readonly port: PortConfig;
  readonly notice?: Pick<Notice, 'kind' | 'text'>;
}

/** Gives such ports their address, and says so. `existing` are the stack's services now. */
export function settlePorts(
  file: StackFile,
  planned: readonly ServicePlan[],
  existing: readonly ApiService[],
): { readonly services: readonly ServicePlan[]; readonly notices: readonly Notice[] } {
  const present = existing.map(({ Spec }) => Spec);
  const notices: Notice[] = [];
  const dropped = present.filter(({ Name }) => !planned.some(({ spec }) => spec.Name === Name));
  const services = planned.map((service) => {
    const { key, spec } = service;
    const Ports = spec.EndpointSpec?.Ports?.map((written) => {
      const own = present.filter(({ Name }) => Name === spec.Name);
      // A renamed service takes over the published ports of its old self.
      const before = findPresentPorts(written, written.PublishedPort ? [...own, ...dropped] : own);
      const { port, notice } = settlePort(written, file.services[key] ?? {}, spec, before);
      if (notice) notices.push({ ...notice, text: printable(notice.text), services: [key] });
      return port;
    });
    return Ports ? { ...service, spec: { ...spec, EndpointSpec: { ...spec.EndpointSpec, Ports } } } : service;
  });
  return { services, notices };
}

/** Finds the ports with the same published port. Without one, the target counts. */
function findPresentPorts(wanted: PortConfig, specs: readonly ServiceSpec[]): readonly PresentPort[] {
  const identify = (port: PortConfig): string =>
    port.PublishedPort ? portKey(port, port.PublishedPort) : `to ${portKey(port, port.TargetPort)}`;
  return specs.flatMap((spec) =>
    (spec.EndpointSpec?.Ports ?? []).flatMap((port) => (identify(port) === identify(wanted) ? { port, spec } : [])),
  );
}

function settlePort(
  port: PortConfig,
  entry: ServiceEntry,
  spec: ServiceSpec,
  before: readonly PresentPort[],
): SettledPort {
  if (port.HostIP !== undefined || isOpenedOnPurpose(port, entry)) return { port };
  const open = before.filter((old) => hostIpOf(old.port.HostIP) === undefined);
  const isDatabase = isDatabasePort(spec, port.TargetPort);
  const isNewDatabase = isDatabase && !open.some((old) => old.port.TargetPort === port.TargetPort);
  const reason = isNewDatabase ? "it is a database's" : describeNewBypass(port, spec, open);
  if (reason === undefined) {
    if (isDatabase) return { port, notice: warnOfOpenDatabase(spec, port) };
    // The file has not asked for this, so every deploy says it, and not only the leader once.
    const bypass = describeBypassingPort(spec, port);
    return bypass === undefined ? { port } : { port, notice: { kind: 'open-port', text: bypass } };
  }
  const closed = { ...port, HostIP: loopback };
  if (before.some((old) => old.port.HostIP === loopback)) return { port: closed };
  const text = `${spec.Name}: port ${port.PublishedPort || port.TargetPort} is published only on ${loopback} of the nodes, because ${reason}. Other services do not need it. To open it to all who can reach a node, ${adviseAddress(port, allAddresses)}`;
  return { port: closed, notice: { kind: 'closed-port', text } };
}

/** Whether the file names 0.0.0.0 for this port. The spec then has no address at all. */
function isOpenedOnPurpose(port: PortConfig, { ports = [] }: ServiceEntry): boolean {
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
