/** The service tables of `service ls` and `stack services`. */

import type { ApiService } from '../../client/index.ts';
import { compareStrings } from '../../lib/compare.ts';
import { isJobSpec } from '../../model/services/job.ts';
import type { PortConfig } from '../../model/spec.ts';
import { imageWithoutDigest } from '../../model/values/image-reference.ts';
import { hostText } from '../../presentation/ports.ts';
import { scheduleText } from '../../presentation/schedule.ts';
import { rewordState, updateText } from '../../presentation/update-text.ts';
import { serviceProgress } from '../../tasks/progress.ts';
import type { Context } from '../context.ts';
import { type Column, printList } from './table.ts';
import { naturally, shortId } from './text.ts';
import { printProblems } from './warnings.ts';

export interface ServiceListOptions {
  readonly format?: string;
  readonly quiet?: true;
}

export function printServices(ctx: Context, services: readonly ApiService[], options: ServiceListOptions): void {
  const sorted = [...services].sort((a, b) => naturally(a.Spec.Name, b.Spec.Name));
  if (options.quiet === true && options.format === undefined) {
    for (const service of sorted) ctx.stdout.write(`${shortId(service.ID)}\n`);
    return;
  }
  const update = sorted.some(updateText) ? [{ ...column('Update', 'UPDATE', updateText), reword: rewordState }] : [];
  printList(ctx, [...columnsAt(ctx.clock.now()), ...update], sorted, {
    format: options.format,
    spare: ['MODE', 'ID'],
  });
  if (options.format === undefined) printProblems(ctx, sorted);
}

const column = (field: string, header: string, value: (service: ApiService) => unknown): Column<ApiService> => ({
  field,
  header,
  shown: true,
  value,
});

const columnsAt = (now: number): readonly Column<ApiService>[] => [
  column('ID', 'ID', (service) => shortId(service.ID)),
  column('Name', 'NAME', (service) => service.Spec.Name),
  column('Mode', 'MODE', modeText),
  column('Replicas', 'REPLICAS', (service) => replicasText(service, now)),
  column('Image', 'IMAGE', (service) => imageWithoutDigest(service.Spec.TaskTemplate.ContainerSpec.Image)),
  column('Ports', 'PORTS', (service) => portsText(service.Endpoint?.Ports ?? [])),
];

export function modeText(service: ApiService): string {
  const { Mode } = service.Spec;
  if (Mode.Global !== undefined) return 'global';
  if (Mode.ReplicatedJob !== undefined) return 'replicated job';
  return Mode.GlobalJob === undefined ? 'replicated' : 'global job';
}

function replicasText(service: ApiService, now: number): string {
  const {
    RunningTasks: running = 0,
    DesiredTasks: desired = 0,
    CompletedTasks: completed = 0,
  } = service.ServiceStatus ?? {};
  if (service.Schedule !== undefined) return `${running}/${desired} (${scheduleText(service.Schedule, now)})`;
  const { done, total } = serviceProgress(service.Spec, { running, desired, completed });
  if (isJobSpec(service.Spec)) return `${running}/${desired} (${done}/${total} completed)`;
  if (service.ServiceStatus?.Outcome === 'succeeded') return `${running}/${desired} (completed)`;
  const max = service.Spec.TaskTemplate.Placement?.MaxReplicas ?? 0;
  return `${running}/${desired}${max > 0 ? ` (max ${max} per node)` : ''}`;
}

/** Formats the ingress ports. Consecutive ports are joined: `*:80-81->80-81/tcp`. */
export function portsText(ports: readonly PortConfig[]): string {
  return foldPorts(ports.filter((port) => port.PublishMode === 'ingress'));
}

/** Lists published ports by protocol, address and number, with consecutive ones as a range. */
export function foldPorts(ports: readonly (Omit<PortConfig, 'Protocol'> & { readonly Protocol?: string })[]): string {
  const sorted = ports
    .map(({ HostIP, PublishedPort = 0, TargetPort, Protocol = 'tcp' }) => ({
      head: hostText(HostIP),
      tail: Protocol,
      published: PublishedPort,
      target: TargetPort,
    }))
    .sort((a, b) => compareStrings(a.tail, b.tail) || compareStrings(a.head, b.head) || a.published - b.published);
  const groups: { head: string; tail: string; published: number; target: number; count: number }[] = [];
  for (const port of sorted) {
    const last = groups.at(-1);
    const joins =
      last?.tail === port.tail &&
      last.head === port.head &&
      last.published + last.count === port.published &&
      last.target + last.count === port.target;
    if (last !== undefined && joins) last.count++;
    else groups.push({ ...port, count: 1 });
  }
  const range = (first: number, count: number) => (count === 1 ? `${first}` : `${first}-${first + count - 1}`);
  return groups
    .map(
      ({ head, tail, published, target, count }) =>
        `${head}:${range(published, count)}->${range(target, count)}/${tail}`,
    )
    .join(', ');
}
