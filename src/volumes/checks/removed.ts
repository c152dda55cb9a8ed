/** Makes and reads the records of removed services (`model/volumes/removed.ts`). Pure. */

import { defined } from '../../lib/defined.ts';
import { volumeBackupLabel } from '../../model/backups/settings.ts';
import type { Service } from '../../model/objects.ts';
import { ownLabels, stackLabel } from '../../model/services/labels.ts';
import { findCommonVolume } from '../../model/services/renamed.ts';
import type { Labels, Mount, ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { listUploads } from '../../model/volumes/anonymous-mounts.ts';
import { atLastSize } from '../../model/volumes/kept.ts';
import type { RemovedService } from '../../model/volumes/removed.ts';
import { oneNodeLabel } from '../../model/volumes/volume.ts';
import { expandForService, isDefined } from '../../tasks/mounts.ts';
import { readDefinition } from '../definitions.ts';
import { describeHostnameRisk, withHostname } from './hostname-risk.ts';
import { readLayout } from './left-data.ts';

/** Copies what the comparison of layouts needs of a service, and nothing else. */
export function describeRemoved(view: ClusterView, service: Service, removedAt: number): RemovedService {
  const spec = atLastSize(service);
  const { ContainerSpec: container } = spec.TaskTemplate;
  const Mounts = [
    ...(container.Mounts ?? []).map((mount) => reduceMount(mount, spec)),
    ...listUploads(container).map((Target): Mount => ({ Type: 'files', Target })),
  ];
  const ContainerSpec = { Image: container.Image, Mounts, ...defined({ Hostname: container.Hostname }) };
  const Labels = pickLabels(spec.Labels, [stackLabel, ownLabels.sticky.name, ownLabels.leaveVolume.name]);
  const { folder } = readLayout(view, service, service.keptVolumes?.[0]?.slot ?? 1);
  return {
    spec: { Name: spec.Name, Labels, Mode: spec.Mode, TaskTemplate: { ContainerSpec } },
    ...defined({ folder, succeeds: service.succeeds }),
    createdAt: service.meta.createdAt,
    removedAt,
  };
}

function reduceMount(mount: Mount, spec: ServiceSpec): Mount {
  // The record lacks the labels that a template may read.
  const expand = (text?: string) => (text?.includes('.Labels') ? expandForService(text, { id: '', spec }) : text);
  const { Type, Source, Target, ReadOnly, VolumeOptions: volume } = mount;
  const { driver, options } = readDefinition(mount);
  const { type, device, o = '' } = driver === 'local' ? options : {};
  // The other options of a share may have its password.
  const place = o.split(',').filter((option) => /^(r?bind$|addr=)/.test(option));
  const Options = defined({ type, device: expand(device), o: expand(place.join()) || undefined });
  const VolumeOptions = volume && {
    ...defined({ Subpath: expand(volume.Subpath) }),
    Labels: pickLabels(volume.Labels ?? {}, [stackLabel, oneNodeLabel.name, volumeBackupLabel.name]),
    ...(isDefined(mount) && { DriverConfig: { Name: driver, Options } }),
  };
  return { Type, Target, ...defined({ Source: expand(Source), ReadOnly, VolumeOptions }) };
}

function pickLabels(labels: Labels, names: readonly string[]): Labels {
  return Object.fromEntries(Object.entries(labels).filter(([name]) => names.includes(name)));
}

/** Lists the records of the spec's stack or, if it has none, those outside all stacks. */
export function listOfStack(records: readonly RemovedService[], { Labels }: ServiceSpec): readonly RemovedService[] {
  return records.filter(({ spec }) => spec.Labels[stackLabel] === Labels[stackLabel]);
}

export function findOwnRecord(records: readonly RemovedService[], spec: ServiceSpec): RemovedService | undefined {
  return listOfStack(records, spec).find((one) => one.spec.Name === spec.Name);
}

/**
 * Finds the hostname of the removed service whose data a new one takes over. RabbitMQ, for example,
 * finds its files only under that name.
 */
export function findFormerHostname(records: readonly RemovedService[], spec: ServiceSpec): string | undefined {
  const former =
    findOwnRecord(records, spec) ?? listOfStack(records, spec).find((one) => findCommonVolume(one.spec, spec));
  const needsOne = describeHostnameRisk({ ...spec, TaskTemplate: withHostname(spec.TaskTemplate, '') }) !== undefined;
  return (needsOne && former?.spec.TaskTemplate.ContainerSpec.Hostname) || undefined;
}

/** Gives that hostname to a new service that asks for none. */
export function withFormerHostname(records: readonly RemovedService[], spec: ServiceSpec): ServiceSpec {
  const hostname = spec.TaskTemplate.ContainerSpec.Hostname ? undefined : findFormerHostname(records, spec);
  return hostname === undefined ? spec : { ...spec, TaskTemplate: withHostname(spec.TaskTemplate, hostname) };
}
