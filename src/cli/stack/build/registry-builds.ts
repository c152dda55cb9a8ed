/**
 * A build whose name has a registry's host is pushed without that name, which would hide the
 * registry's image for good. The build takes the place of that image until the registry gets
 * another image under the name.
 */

import { withDefaultTag } from '../../../client/images/image.ts';
import type { Lookup } from '../../../client/images/lookup.ts';
import type { ApiService } from '../../../client/index.ts';
import { isKind } from '../../../lib/errors.ts';
import { printable, shellArgument } from '../../../lib/text.ts';
import { isDigest } from '../../../model/images/blob-store.ts';
import type { RegistryTag } from '../../../model/images/image.ts';
import type { ClusterImageRow } from '../../../model/messages/cluster-images.ts';
import type { NoticeKind } from '../../../model/notice-kinds.ts';
import { digestIn, hasRegistryHost, imageIn, tagOf } from '../../../model/releases/image-pin.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { ServicePlan } from '../../../stack/convert.ts';
import { pinAsBefore, pinAsInStack, refuseOtherImage, type TagAnswer } from '../../../stack/deploy/pull-policy.ts';
import { type Choice, describeBuild, type ListPushed } from './earlier-builds.ts';

/**
 * Reads from a lookup what the image's name leads to now. Returns undefined if the registry cannot
 * be asked.
 */
export function readRegistryTag({ image, answer, error }: Lookup): RegistryTag | undefined {
  const name = tagOf(image);
  if (answer === undefined) return isKind(error, 'not_found') ? { name, digest: '' } : undefined;
  const digest = answer.Descriptor?.digest ?? '';
  return digest === '' || isDigest(digest) ? { name, digest } : undefined;
}

interface Lookups {
  /** The stack's services now. */
  readonly present: readonly ApiService[];
  readonly listPushed: ListPushed;
  readonly answer: TagAnswer | undefined;
  /** Absent: the user wants no lookup. */
  readonly lookup: Lookup | undefined;
  /** Gives the spec as if nothing had been built. */
  readonly resolve: () => ServiceSpec;
}

/**
 * Keeps a service on its stack's build, unless the registry's image has changed since. If nobody
 * knows whether it has, the user has to choose.
 */
export async function chooseBuildOrRegistry(service: ServicePlan, lookups: Lookups): Promise<Choice> {
  const name = withDefaultTag(imageIn(service.spec));
  const found = await findStackBuild(service.spec, lookups.present, lookups.listPushed);
  if (found === undefined) return { ...service, spec: lookups.resolve() };
  const [{ repinned, build }, pushed] = [found, await lookups.listPushed()];
  const choose = (spec: ServiceSpec, kind: NoticeKind, text: string): Choice => ({
    ...service,
    spec,
    notice: { kind, text: printable(`${spec.Name} ${text}`), services: [service.key] },
  });
  const what = `the build of ${describeBuild(name, build)}`;
  const recorded = findRecord(name, pushed, lookups.present);
  if (recorded !== undefined) {
    const now = lookups.lookup && readRegistryTag(lookups.lookup);
    if (now === undefined && lookups.lookup !== undefined) {
      const advice = 'To look up a private image, add --with-registry-auth';
      return choose(repinned, 'registry-build', `keeps ${what}, because its registry cannot be asked. ${advice}`);
    }
    if (now === undefined || now.digest === '' || now.digest === build.digest) return { ...service, spec: repinned };
    if (now.digest === recorded.digest) {
      const advice = `To take the registry's, run: tscluster service update --image ${shellArgument(`${name}@${now.digest}`, { alwaysQuote: true })} ${repinned.Name}`;
      return choose(repinned, 'kept-build', `keeps ${what}, because the registry has no newer image. ${advice}`);
    }
  }
  const isInDoubt = recorded === undefined && pinAsBefore(service.spec, lookups.present) !== undefined;
  if (isInDoubt && lookups.answer === 'keep') return { ...service, spec: repinned };
  const spec = lookups.resolve();
  const digest = digestIn(imageIn(spec));
  if (pushed.some((one) => one.digest === digest)) return { ...service, spec };
  if (recorded !== undefined)
    return choose(
      spec,
      'replaced-build',
      `takes the registry's image in place of ${what}, because it has changed since`,
    );
  // Without a digest, each node would ask the registry by itself.
  if (isInDoubt && digest === undefined) return { ...service, spec: repinned };
  if (!isInDoubt || lookups.answer === 'take') return { ...service, spec };
  const other = `the registry's image, which may be older than ${what} that runs`;
  return { ...service, spec, obstacle: refuseOtherImage(service.key, other, 'Deploy with --build') };
}

/** Finds the build that the stack runs under a registry's name, and pins the spec to it. */
export async function findStackBuild(
  spec: ServiceSpec,
  present: readonly ApiService[],
  listPushed: ListPushed,
): Promise<{ readonly repinned: ServiceSpec; readonly build: ClusterImageRow } | undefined> {
  const repinned = hasRegistryHost(withDefaultTag(imageIn(spec))) ? pinAsInStack(spec, present) : undefined;
  const build = repinned && (await listPushed()).find(({ digest }) => digest === digestIn(imageIn(repinned)));
  return repinned && build && { repinned, build };
}

/** Finds what the registry had at this stack's last build, also if that was rolled back. */
function findRecord(
  image: string,
  pushed: readonly ClusterImageRow[],
  present: readonly ApiService[],
): RegistryTag | undefined {
  return pushed
    .filter(({ neededBy }) => present.some(({ Spec }) => neededBy.includes(Spec.Name)))
    .sort((one, other) => one.storedAt - other.storedAt)
    .flatMap(({ standsFor = [] }) => standsFor)
    .findLast(({ name }) => name === tagOf(image));
}
