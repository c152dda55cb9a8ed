/**
 * Test oracle: the network state that the store implies for a node. It is a naive implementation of
 * `model/networks/network.ts`, independent of the code under test.
 */

import { defined } from '../../../lib/defined.ts';
import { isRecord } from '../../../lib/record.ts';
import type { NetworkState } from '../../../model/networks/network.ts';
import type { NetworkAddresses, Node, Service, Task } from '../../../model/objects.ts';
import { routesOf } from '../../../model/routes/routing.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { originOf } from '../../../model/services/one-off.ts';
import type { ClusterView } from '../../../model/view.ts';
import { identifyRelease } from '../../../releases/identity.ts';

type Item = Readonly<Record<string, unknown>>;

export interface ImpliedState {
  readonly self: Item | undefined;
  readonly peers: readonly Item[];
  readonly networks: readonly Item[];
  readonly tasks: readonly Item[];
  readonly services: readonly Item[];
}

const running = 512;
const complete = 576;

export function impliedState(view: ClusterView, nodeId: string): ImpliedState {
  const nodes = [...view.list('node')];
  const given = [...view.list('task')].filter(
    ({ nodeId: host, status }) => host !== '' && status.state >= 192 && status.state < complete,
  );
  const here = new Set(given.filter((task) => task.nodeId === nodeId).flatMap(networksOfTask));
  const services = [...view.list('service')];
  const published = new Set(
    services.filter((service) => ingressPorts(service).length + routedPorts(service).length > 0).map(({ id }) => id),
  );
  const nodeOf = (task: Task) => view.get('node', task.nodeId);
  const isUp = (task: Task) => ['ready', 'disconnected'].includes(nodeOf(task)?.status.state ?? '');
  const serves = (task: Task) => isUp(task) && runs(task, nodeOf(task));
  const isLast = (task: Task) =>
    nodeOf(task)?.status.state === 'down' &&
    !given.some((other) => other.serviceId === task.serviceId && serves(other));
  const active = (task: Task) => runs(task, nodeOf(task)) && (isUp(task) || isLast(task));
  const cluster = view.cluster()?.network;
  const { step = 'plain', wanted, turn } = view.cluster()?.dataPath ?? {};
  const self = nodes.filter(({ id }) => id === nodeId).flatMap(nodeRecord)[0];
  return {
    self: self && {
      ...self,
      dataPathPort: cluster?.dataPathPort ?? 4789,
      gatewayPools: cluster?.gatewayPools ?? ['10.248.0.0/14'],
      ingressPool: cluster?.ingressPool ?? '10.255.0.0/16',
      ...(step === 'plain' ? {} : { tunnel: { step, wanted, turn } }),
    },
    peers: nodes.filter(({ id }) => id !== nodeId).flatMap(peer),
    networks: [...view.list('network')]
      .filter(({ id, allocation }) => here.has(id) && allocation !== undefined)
      .map(({ id, spec, allocation }) => ({
        id,
        name: spec.Name,
        driver: spec.Driver || 'overlay',
        vni: allocation?.vni,
        subnets: allocation?.subnets,
        internal: spec.Internal === true,
        options: spec.Options ?? {},
      })),
    tasks: given
      .filter(
        (task) => networksOfTask(task).some((id) => here.has(id)) || (published.has(task.serviceId) && active(task)),
      )
      .map((task) => ({
        taskId: task.id,
        nodeId: task.nodeId,
        serviceId: task.serviceId,
        names: [`${task.serviceName}.${task.slot || task.nodeId}.${task.id}`, task.id.slice(0, 12)],
        attachments: task.attachments ?? [],
        ...defined({ gateway: task.status.container?.gateway }),
        ...(active(task) ? { release: identifyRelease(task.spec) } : {}),
        active: active(task),
        ...(!active(task) && willRun(task, nodeOf(task)) ? { starting: true } : {}),
      })),
    services: services
      .filter((service) => published.has(service.id) || serviceNetworks(service).some((id) => here.has(id)))
      .map((service) => ({
        id: service.id,
        name: service.spec.Name,
        ...defined({ stack: (originOf(service.spec.Labels)?.serviceLabels ?? service.spec.Labels)[stackLabel] }),
        mode: service.spec.EndpointSpec?.Mode || 'vip',
        networks: serviceNetworks(service).map((networkId) => ({
          networkId,
          addresses: vips(service).find((vip) => vip.networkId === networkId)?.addresses ?? [],
          aliases: service.spec.TaskTemplate.Networks?.find(({ Target }) => Target === networkId)?.Aliases ?? [],
        })),
        ...(routedPorts(service).length > 0 ? { routedPorts: routedPorts(service) } : {}),
        ports: ingressPorts(service).map((port) => ({
          protocol: port.Protocol || 'tcp',
          published: port.PublishedPort,
          target: port.TargetPort,
          source: port.Source ?? 'preserve',
          ...(port.HostIP ? { hostIp: port.HostIP } : {}),
        })),
      })),
  };
}

/** Describes how a node's applied state differs from the implied one. Undefined if they match. */
export function difference(implied: ImpliedState, { self, ...records }: NetworkState): string | undefined {
  if (sorted(self) !== sorted(implied.self)) return `self is ${sorted(self)} instead of ${sorted(implied.self)}`;
  for (const part of ['peers', 'networks', 'tasks', 'services'] as const) {
    const has = [...records[part].values()].map(sorted).toSorted();
    const needs = implied[part].map(sorted).toSorted();
    const extra = has.find((item) => !needs.includes(item));
    const missing = needs.find((item) => !has.includes(item));
    if (extra !== undefined) return `${part} has ${extra}, which should be ${missing ?? 'gone'}`;
    if (missing !== undefined) return `${part} misses ${missing}`;
  }
  return undefined;
}

function hasTurn(taskId: string, node: Node | undefined): boolean {
  return node?.description?.halting === true || node?.description?.awaitingHalt?.includes(taskId) === false;
}

function willRun({ id, desired, status }: Task, node: Node | undefined): boolean {
  if (node === undefined || node.status.state === 'down' || hasTurn(id, node)) return false;
  return desired <= complete && !status.unhealthy && !(status.halted === true && node.status.state === 'disconnected');
}

function nodeRecord({ id, network, status, manager }: Node): readonly Item[] {
  if (network === undefined || status.addr === '') return [];
  const port = manager && { managerPort: Number(manager.addr.split(':').at(-1)) };
  return [{ nodeId: id, underlay: status.addr, ...network, ...port }];
}

function peer(node: Node): readonly Item[] {
  const down = node.status.state === 'down' ? { down: true } : {};
  const tunnel = defined({ tunnelKey: node.tunnel?.key });
  return nodeRecord(node).map((item) => ({ ...item, ...down, ...tunnel }));
}

function runs({ id, status, desired }: Task, node: Node | undefined): boolean {
  if (status.halted === true || hasTurn(id, node)) return false;
  return status.state === running && desired <= complete && !status.unhealthy;
}

function networksOfTask(task: Task): readonly string[] {
  return (task.attachments ?? []).map(({ networkId }) => networkId);
}

function vips(service: Service): readonly NetworkAddresses[] {
  return service.endpoint?.vips ?? [];
}

function serviceNetworks(service: Service): readonly string[] {
  const targets = (service.spec.TaskTemplate.Networks ?? []).map(({ Target }) => Target);
  const own = targets.filter((target) => !['host', 'none', 'bridge'].includes(target));
  return [...new Set([...own, ...vips(service).map(({ networkId }) => networkId)])];
}

function ingressPorts(service: Service) {
  return (service.endpoint?.ports ?? []).filter(
    ({ PublishMode, PublishedPort }) => PublishMode !== 'host' && (PublishedPort ?? 0) > 0,
  );
}

function routedPorts({ spec }: Service): readonly number[] {
  return [...new Set(routesOf(spec).flatMap(({ port }) => port ?? []))];
}

function sorted(value: unknown): string {
  return JSON.stringify(value, (_, inner: unknown) =>
    isRecord(inner) ? Object.fromEntries(Object.entries(inner).toSorted(([a], [b]) => (a < b ? -1 : 1))) : inner,
  );
}
