/**
 * Refuses a volume that binds a relative `device`. Compose resolves such a path against the
 * project. A node would mount whatever has that name in its daemon's working folder. Pure.
 */

import { joinWithAnd } from '../../lib/listed.ts';
import { stackLabel } from '../../model/services/labels.ts';
import type { Mount, ServiceSpec } from '../../model/spec.ts';
import { findRelativeDevice } from '../../model/values/volume-options.ts';
import type { ServiceWrite } from './service-write.ts';

interface RelativeMount {
  readonly mount: Mount;
  readonly device: string;
}

export function findRelativeDeviceRefusal({ spec, before }: ServiceWrite): string | undefined {
  const known = before === undefined ? [] : listRelativeMounts(before.spec).map(({ device }) => device);
  const added = listRelativeMounts(spec).filter(({ device }) => !known.includes(device));
  if (added.length === 0) return undefined;
  const why = describeRelativeDevices(added.map(({ device }) => device));
  if (spec.Labels[stackLabel] === undefined) return why;
  return [
    `${why}. Or mount the project's folder as Compose does: write this in place of that mount in the service's volumes, and deploy again:`,
    ...added.map((one) => `    - ${JSON.stringify(formatBind(one))}`),
  ].join('\n');
}

export function describeRelativeDevices(devices: readonly string[]): string {
  const all = [...new Set(devices)];
  const subject = all.length > 1 ? `the devices ${joinWithAnd(all)} are` : `the device ${all.join()} is`;
  return `${subject} relative, so each node would look in its daemon's working folder: write an absolute path of the nodes`;
}

function listRelativeMounts({ TaskTemplate }: ServiceSpec): readonly RelativeMount[] {
  return (TaskTemplate.ContainerSpec.Mounts ?? []).flatMap((mount) => {
    const device = findRelativeDevice(mount.VolumeOptions);
    return device === undefined ? [] : { mount, device };
  });
}

function formatBind({ mount: { Target, ReadOnly, VolumeOptions }, device }: RelativeMount): string {
  const parts = `${device}/${VolumeOptions?.Subpath ?? ''}`.split('/');
  const path = parts.filter((part) => part !== '' && part !== '.').join('/') || '.';
  // Without a dot, the path would be the name of a volume.
  const source = /^(\.\.?|~)(\/|$)/.test(path) ? path : `./${path}`;
  return `${source}:${Target}${ReadOnly === true ? ':ro' : ''}`;
}
