/**
 * Decides the addresses of published ports for Docker's `stack deploy`, which sends none. Our own
 * deploy has read them from the file (`stack/deploy/loopback-ports.ts`). Pure.
 */

import { listed } from '../../../lib/listed.ts';
import type { Service } from '../../../model/objects.ts';
import { isDatabasePort } from '../../../model/services/database-ports.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import { getWaitingSpec } from '../../../model/services/next-spec.ts';
import { adviseOpening, getPortNumber, isSameEntrance, loopback } from '../../../model/services/port-addresses.ts';
import type { PortConfig, ServiceSpec } from '../../../model/spec.ts';
import { hostIpOf } from '../../../model/values/ports.ts';

/** Who has made a spec: our `stack deploy`, Docker's, or any other command. */
export type SpecSource = 'our deploy' | "Docker's deploy" | 'other';

/**
 * Opens the ports that the label `tscluster.open-ports` names, and closes a database's new port.
 * Any command but a deploy only opens the ports that it adds to the label.
 */
export function settleAddresses(spec: ServiceSpec, service: Service | undefined, source: SpecSource): ServiceSpec {
  const ports = spec.EndpointSpec?.Ports;
  if (ports === undefined || source === 'our deploy') return spec;
  const isDeploy = source === "Docker's deploy";
  const before = service === undefined ? [] : [service.spec, getWaitingSpec(service) ?? []].flat();
  const { read } = ownLabels.openPorts;
  const isNew = (number: number): boolean =>
    service !== undefined && !before.some(({ Labels }) => read(Labels).includes(number));
  const opened = read(spec.Labels).filter((number) => isDeploy || isNew(number));
  const Ports = ports.flatMap((port, at): PortConfig | [] => {
    if (opened.includes(getPortNumber(port))) {
      const { HostIP: _, ...open } = port;
      // A port on several addresses becomes one.
      return ports.findIndex((other) => isSameEntrance(other, port)) === at ? open : [];
    }
    const isClosed =
      isDeploy && port.HostIP === undefined && isDatabasePort(spec, port.TargetPort) && !wasOpen(port, before);
    return isClosed ? { ...port, HostIP: loopback } : port;
  });
  return { ...spec, EndpointSpec: { ...spec.EndpointSpec, Ports } };
}

function wasOpen(port: PortConfig, specs: readonly ServiceSpec[]): boolean {
  return specs
    .flatMap(({ EndpointSpec }) => EndpointSpec?.Ports ?? [])
    .some((old) => old.TargetPort === port.TargetPort && isSameEntrance(old, port) && !hostIpOf(old.HostIP));
}

/**
 * Names the closed ports of a database in each answer to Docker's deploy, since that prints the
 * warnings of an update, but not those of a create.
 */
export function warnOfClosedPorts(spec: ServiceSpec, source: SpecSource): readonly string[] {
  const ports = source === "Docker's deploy" ? (spec.EndpointSpec?.Ports ?? []) : [];
  const closed = ports.filter(({ HostIP, TargetPort }) => HostIP === loopback && isDatabasePort(spec, TargetPort));
  if (closed.length === 0) return [];
  const numbers = [...new Set(closed.map((port) => String(getPortNumber(port))))];
  const [noun, pronoun] = numbers.length === 1 ? ['port', 'it'] : ['ports', 'them'];
  return [
    `service ${spec.Name} publishes its database's ${noun} ${listed(numbers)} only on ${loopback} of the nodes. Other services do not need ${pronoun}. To open ${pronoun} to all who can reach a node, ${adviseOpening(spec, closed)}`,
  ];
}
