/** The order in which the services of a stack are written. Pure. */
import { ownLabels } from '../model/service-labels.ts';
import type { PortConfig, ServiceSpec } from '../model/spec.ts';
import { portKey } from '../model/values/ports.ts';

interface Write {
  readonly spec: ServiceSpec;
  readonly existing?: { readonly Spec: ServiceSpec };
  readonly isInterim?: boolean;
}

/**
 * A service comes after those that it depends on, so that the managers know of a migration before
 * its dependants change. It also comes after the service whose port it takes. Where that is
 * impossible, as in a swap, an interim write frees the port first.
 */
export function inOrder<W extends Write>(writes: readonly W[]): readonly W[] {
  const left = new Map(writes.map((write) => [write.spec.Name, write]));
  const givers = new Map(
    writes.map((write) => [write, freedPorts(write)] as const).filter(([, freed]) => freed.size > 0),
  );
  const giversFor = (write: W) =>
    [...givers].filter(
      ([other, freed]) => other !== write && portsOf(write.spec).some((port) => freed.has(keyOf(port))),
    );
  const isDue = ({ spec }: W) => !ownLabels.dependsOn.read(spec.Labels).some(({ name }) => left.has(name));
  const ordered: W[] = [];
  for (;;) {
    const rest = [...left.values()];
    const next = rest.find((write) => isDue(write) && giversFor(write).length === 0) ?? rest.find(isDue) ?? rest[0];
    if (next === undefined) return ordered;
    for (const [giver, freed] of giversFor(next)) {
      const old = giver.existing?.Spec ?? giver.spec;
      const Ports = portsOf(old).filter((port) => !freed.has(keyOf(port)));
      ordered.push({ ...giver, isInterim: true, spec: { ...old, EndpointSpec: { ...old.EndpointSpec, Ports } } });
      givers.delete(giver);
    }
    ordered.push(next);
    left.delete(next.spec.Name);
    givers.delete(next);
  }
}

function freedPorts({ spec, existing }: Write): ReadonlySet<string> {
  const place = (port: PortConfig) => `${keyOf(port)} ${port.HostIP ?? ''} ${port.PublishMode === 'host'}`;
  const kept = new Set(portsOf(spec).map(place));
  return new Set(
    portsOf(existing?.Spec)
      .filter((port) => port.PublishedPort && !kept.has(place(port)))
      .map(keyOf),
  );
}

function portsOf(spec: ServiceSpec | undefined): readonly PortConfig[] {
  return spec?.EndpointSpec?.Ports ?? [];
}

function keyOf(port: PortConfig): string {
  return portKey(port, port.PublishedPort ?? 0);
}
