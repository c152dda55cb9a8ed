/** Settles the hostnames of a deploy's services whose data depends on them. */

import type { ApiService } from '../../../client/index.ts';
import type { PlanResult } from '../../../model/messages/control.ts';
import { hasSameImage } from '../../../model/services/renamed.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { dataFolderOf } from '../../../model/volumes/data-folders.ts';
import type { ServicePlan, StackPlan } from '../../../stack/convert.ts';
import { listOrphans } from '../../../stack/deploy/operations.ts';
import { addStableHostname, withHostname } from '../../../volumes/checks/hostname-risk.ts';

/**
 * Adds the hostnames that the leader would add. A renamed service takes that of its old self, since
 * a queue finds its data only under that name.
 */
export function settleHostnames(plan: StackPlan, present: readonly ApiService[]): readonly ServicePlan[] {
  const specs = present.map(({ Spec }) => Spec);
  const findPresent = ({ Name }: ServiceSpec) => specs.find((one) => one.Name === Name);
  const wanted = plan.services.map(({ spec }) => spec);
  const added = wanted.filter((spec) => findPresent(spec) === undefined);
  const dropped = specs.filter(({ Name }) => !wanted.some((spec) => spec.Name === Name));
  const orphans = listOrphans(plan, specs);
  const findFormer = (spec: ServiceSpec): ServiceSpec | undefined => {
    const source = findDataSource(spec);
    const sharer = source === undefined ? undefined : dropped.find((one) => findDataSource(one) === source);
    // The files may also be copied, or have been in a kept volume. Then only the image tells.
    const [formers, successors] = [orphans, added].map((all) => all.filter((one) => hasSameImage(one, spec)));
    const former = sharer ?? (formers?.length === 1 && successors?.length === 1 ? formers[0] : undefined);
    return former?.TaskTemplate.ContainerSpec.Hostname ? former : undefined;
  };
  return plan.services.map((one) => ({
    ...one,
    spec: addStableHostname(one.spec, findPresent(one.spec) ?? findFormer(one.spec)),
  }));
}

/**
 * Gives new services the hostnames of their removed selves, which only the leader knows, unless the
 * file or a present service has named another. Undefined: `settled` has them already.
 */
export function restoreHostnames(
  plan: StackPlan,
  settled: readonly ServicePlan[],
  checked: PlanResult,
): readonly ServicePlan[] | undefined {
  const read = ({ TaskTemplate }: ServiceSpec) => TaskTemplate.ContainerSpec.Hostname;
  const restored = settled.map((one) => {
    const { spec } = one;
    const hostname = checked.services.find(({ name }) => name === spec.Name)?.formerHostname;
    if (hostname === undefined || hostname === read(spec)) return one;
    const written = plan.services.find((other) => other.spec.Name === spec.Name)?.spec ?? spec;
    const isDerived = !read(written) && read(spec) === read(addStableHostname(written, undefined));
    return isDerived ? { ...one, spec: { ...spec, TaskTemplate: withHostname(spec.TaskTemplate, hostname) } } : one;
  });
  return restored.some((one, at) => one !== settled[at]) ? restored : undefined;
}

function findDataSource(spec: ServiceSpec): string | undefined {
  const target = dataFolderOf(spec)?.target;
  return spec.TaskTemplate.ContainerSpec.Mounts?.find(({ Target }) => Target === target)?.Source;
}
