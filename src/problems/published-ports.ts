/**
 * Published ports that lead past a service's program. This is only advice, since the program may
 * still open them, and no task waits for them. `target-verdict.ts` judges a changed one. Pure.
 */

import { listed } from '../lib/listed.ts';
import type { PortFinding, PortQuestion } from '../model/messages/ports.ts';
import type { Service, Task } from '../model/objects.ts';
import type { Problem } from '../model/problem.ts';
import { listRoutedPorts } from '../model/routes/routing.ts';
import type { PortConfig } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { describeClosedPort } from '../tasks/closed-port.ts';
import { findOwnTarget } from '../tasks/ports/own-ports.ts';
import { isHealthyOn } from '../tasks/serving.ts';
import type { ProblemCode } from './codes.ts';
import { serviceCommands } from './facts.ts';
import { isSite } from './outage.ts';

const code: ProblemCode = 'port-closed';

/**
 * Lists what to ask the nodes about a service. Replicas listen alike, so two stand for all: the
 * oldest has had the most time to start, and the newest has the spec of an update under way.
 */
export function listPortQuestions(
  view: ClusterView,
  service: Service,
): readonly (PortQuestion & Pick<Task, 'nodeId'>)[] {
  const ports = [...new Set(listTcpPorts(service).map(({ TargetPort }) => TargetPort))];
  const routed = listRoutedPorts(service.spec);
  // Nodes watch the ports of routes all the time, and the route's problem names them.
  if (!isSite(service) || ports.every((port) => routed.includes(port))) return [];
  const running = [...view.tasksOfService(service.id)]
    .filter((task) => isHealthyOn(task, view.get('node', task.nodeId)))
    .filter((task) =>
      listTcpPorts(service).every((port) => findOwnTarget(task, port, service, view) === port.TargetPort),
    )
    .sort((one, other) => one.meta.createdAt - other.meta.createdAt);
  const asked = running.filter((_, at) => at === 0 || at === running.length - 1);
  return asked.map(({ id, nodeId }) => ({ taskId: id, nodeId, ports }));
}

/** Returns the advice for a service whose examined tasks all listen elsewhere. */
export function findWrongPorts(
  view: ClusterView,
  service: Service,
  findings: ReadonlyMap<string, PortFinding>,
): readonly Problem[] {
  const examined = [...view.tasksOfService(service.id)].filter(({ id }) => findings.has(id));
  const [task] = examined;
  const listeners = task && findings.get(task.id)?.elsewhere;
  if (task === undefined || listeners === undefined || examined.some(({ id }) => !findings.get(id)?.elsewhere))
    return [];
  const ports = listTcpPorts(service);
  const misbound = ports.find(({ TargetPort }) => listeners.some(({ port }) => port === TargetPort));
  const target = (misbound ?? ports[0])?.TargetPort;
  if (target === undefined) return [];
  const listening = { ...task, status: { ...task.status, listeners } };
  const cause = describeClosedPort(target, listening, 'the target of the published port');
  // Some databases listen on loopback while they set up their files.
  const doubt = misbound === undefined ? '' : '; its log shows whether it is still starting';
  const { id, spec } = service;
  const text = `service ${spec.Name} accepts no connection on ${namePublished(ports)}, because ${cause}${doubt}`;
  const remedy = serviceCommands(service, 'logs');
  const subject = { kind: 'service', id, name: spec.Name } as const;
  return [{ code, subject, level: 'advice', check: 'ports', text, remedy, isMeasured: true }];
}

function listTcpPorts({ spec, endpoint }: Service): readonly PortConfig[] {
  return (endpoint?.ports ?? spec.EndpointSpec?.Ports ?? []).filter(({ Protocol }) => (Protocol || 'tcp') === 'tcp');
}

/** Names the ports with their numbers. In host mode, each node may choose its own. */
function namePublished(ports: readonly PortConfig[]): string {
  const numbers = new Set(ports.flatMap(({ PublishedPort }) => (PublishedPort ? String(PublishedPort) : [])));
  return `its published ${ports.length === 1 ? 'port' : 'ports'} ${listed([...numbers])}`.trimEnd();
}
