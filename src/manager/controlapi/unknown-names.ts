/**
 * Refuses a name that stands for nothing, and would be ignored in silence: a dependency without its
 * stack's prefix, and a volume to leave that does not exist. Pure.
 */

import { invalid } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import { printable } from '../../lib/text.ts';
import type { PlanRequest } from '../../model/messages/control.ts';
import type { Service } from '../../model/objects.ts';
import { revisionsOf } from '../../model/releases/revisions.ts';
import { ownLabels, stackLabel } from '../../model/services/labels.ts';
import { listUsedSpecs } from '../../model/services/next-spec.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { Sight } from '../../volumes/checks/left-files.ts';
import type { ServiceWrite } from '../../volumes/checks/service-write.ts';
import { listCopies } from '../../volumes/claims.ts';
import type { Inquiry } from './services/inquiry.ts';

/** The most volumes that a refusal offers in place of a wrong name. */
const offeredMax = 10;

/** Refuses a change that brings such a name in a label. Errors: `invalid`. */
export function refuseUnknownNames(inquiry: Inquiry, write: ServiceWrite): void {
  const { view, spec, before } = write;
  const { read } = ownLabels.leaveVolume;
  const added = read(spec.Labels).filter((name) => !read(before?.spec.Labels).includes(name));
  if (added.length > 0) refuseUnknownVolumes(inquiry.see(view), added, before ? [before] : [], [spec]);
  // A limited access may depend only on its own stacks, and the store's guard tells it so.
  const refusals = inquiry.isLimited ? [] : listShortDependencies(write);
  if (refusals.length > 0) throw invalid(refusals.join('\n'));
}

/** Refuses a deploy whose `--leave-volume` has a wrong name. Errors: `invalid`. */
export function refuseUnknownFlags(sight: Sight, { stack = '', leaveVolumes = [], services = [] }: PlanRequest): void {
  const planned = services.map(({ spec }) => spec);
  refuseUnknownVolumes(sight, leaveVolumes.flatMap(splitNames), [...sight.view.servicesOfStack(stack)], planned);
}

/**
 * With `migrate=…` in its label, `shop_web` would not wait for `shop_migrate`. A name with the
 * prefix passes without its service, since Docker's client creates a stack's services in random
 * order. A short name that 0.9.0 has stored stops only a new image, so the service can be scaled.
 */
function listShortDependencies({ view, spec, before }: ServiceWrite): readonly string[] {
  const prefix = `${spec.Labels[stackLabel]}_`;
  if (!(stackLabel in spec.Labels) || !spec.Name.startsWith(prefix)) return [];
  const { name: label, read } = ownLabels.dependsOn;
  const stored = read(before?.spec.Labels).map(({ name }) => name);
  const hasNewImage = spec.TaskTemplate.ContainerSpec.Image !== before?.spec.TaskTemplate.ContainerSpec.Image;
  return read(spec.Labels)
    .filter(({ name }) => !name.startsWith(prefix) && view.serviceByName(name) === undefined)
    .filter(({ name }) => !stored.includes(name) || (hasNewImage && view.serviceByName(prefix + name) !== undefined))
    .map(
      ({ name, condition }) =>
        `service ${spec.Name} would not wait for ${name}, because no service has that name. The label ${label} takes full names: write ${prefix}${name}=${condition}, or first create ${name} if it is outside this stack`,
    );
}

/**
 * With a container's path such as `/data` in place of a kept volume's name, that volume would stay
 * mounted. What a service has left already still passes, so that a command can be repeated.
 */
function refuseUnknownVolumes(
  { view, removed, seesVolume }: Sight,
  names: readonly string[],
  services: readonly Service[],
  planned: readonly ServiceSpec[],
): void {
  if (names.length === 0) return;
  const present = services.flatMap((one) => [
    ...listUsedSpecs(one).flatMap(listSources),
    ...(one.keptVolumes ?? []).map(({ name }) => name),
  ]);
  const earlier = [...services.flatMap(({ id }) => revisionsOf(view, id)), ...removed].map(({ spec }) => spec);
  const known = new Set([...present, ...[...earlier, ...planned].flatMap(listSources)]);
  const exists = (name: string): boolean => {
    const volume = view.get('volume', name);
    const owner = volume?.keptFor && view.serviceByName(volume.keptFor.service);
    if (owner !== undefined) return services.some(({ id }) => id === owner.id);
    return volume !== undefined || (seesVolume(name) && listCopies(view, name).length > 0);
  };
  const unknown = names.filter((name) => !known.has(name) && !exists(name));
  if (unknown.length === 0) return;
  const offered = [...new Set(present)].slice(0, offeredMax);
  const choice = offered.length === 0 ? '' : `, such as ${offered.join(', ')}`;
  throw invalid(
    printable(
      `there is no volume or node path ${listed(unknown)} to leave. Give --leave-volume (the label ${ownLabels.leaveVolume.name}) a volume's name or a bind mount's source${choice}, or leave it out`,
    ),
  );
}

function listSources({ TaskTemplate }: ServiceSpec): readonly string[] {
  return (TaskTemplate.ContainerSpec.Mounts ?? []).flatMap(({ Source = '' }) => splitNames(Source));
}

/** Commas separate the names of the flag, so a source with a comma counts as its parts. */
function splitNames(text: string): readonly string[] {
  return text
    .split(',')
    .map((part) => part.trim())
    .filter((part) => part !== '');
}
