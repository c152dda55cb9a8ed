/** Which services mount a volume, as a client can tell from the lists of services and volumes. */

import type { ApiService } from '../../client/index.ts';
import { stackLabel } from '../../model/services/labels.ts';
import { imaginedTask } from '../../tasks/hypothetical-task.ts';
import { listMounts } from '../../tasks/mounts.ts';
import { parseSlot } from '../../tasks/name.ts';

/**
 * Keeps those slots of a volume's claim, such as `db.1`, whose service is among `services` and
 * still mounts the volume. A claim outlives both its service and that service's mount, for the next
 * service of that name.
 */
export function keepMountingSlots(
  slots: readonly string[],
  volume: string,
  services: readonly ApiService[],
): readonly string[] {
  return slots.filter((slot) => {
    const { service: name, number } = parseSlot(slot);
    return services.some((service) => service.Spec.Name === name && mountsVolume(service, volume, number));
  });
}

/** Whether a slot of the service mounts the volume, by default its first slot. */
export function mountsVolume({ ID, Spec, TsCluster }: ApiService, volume: string, slot?: number): boolean {
  if (TsCluster?.KeptVolumes?.some(({ Name }) => Name === volume)) return true;
  return listMounts(imaginedTask({ id: ID, spec: Spec }, slot), volume).length > 0;
}

/** Whether one of these slots is the service's, and mounts the volume as one of its own stack. */
export function declaresVolume({ ID, Spec }: ApiService, volume: string, slots: readonly string[]): boolean {
  return slots
    .map(parseSlot)
    .filter(({ service }) => service === Spec.Name)
    .flatMap(({ number }) => listMounts(imaginedTask({ id: ID, spec: Spec }, number), volume))
    .some(({ VolumeOptions }) => VolumeOptions?.Labels?.[stackLabel] === Spec.Labels[stackLabel]);
}
