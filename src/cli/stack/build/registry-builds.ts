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
import { digestIn, hasRegistryHost, imageIn, keepingPin, tagOf } from '../../../model/releases/image-pin.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { ServicePlan } from '../../../stack/convert.ts';
import { isMigration } from '../../../stack/deploy/last-deploy.ts';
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
  /** Absent: the user wants no lookup. */
  readonly lookup: Lookup | undefined;
  /** Gives the spec as if nothing had been built. */
  readonly resolve: () => ServiceSpec;
}

/** Keeps a service on its stack's build, unless the registry's image has changed since. */
export async function chooseBuildOrRegistry(service: ServicePlan, lookups: Lookups): Promise<Choice> {
  const name = withDefaultTag(imageIn(service.spec));
  const kept = hasRegistryHost(name) ? pinAsInStack(service.spec, lookups.present) : undefined;
  const pushed = kept === undefined ? [] : await lookups.listPushed();
  const build = kept && pushed.find(({ digest }) => digest === digestIn(imageIn(kept)));
  if (kept === undefined || build === undefined) return { ...service, spec: lookups.resolve() };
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
      return choose(kept, 'registry-build', `keeps ${what}, because its registry cannot be asked. ${advice}`);
    }
    if (now === undefined || now.digest === '' || now.digest === build.digest) return { ...service, spec: kept };
    if (now.digest === recorded.digest) {
      const advice = `To take the registry's, run: tscluster service update --image ${shellArgument(`${name}@${now.digest}`, { alwaysQuote: true })} ${kept.Name}`;
      return choose(kept, 'kept-build', `keeps ${what}, because the registry has no newer image. ${advice}`);
    }
  }
  const spec = lookups.resolve();
  if (pushed.some(({ digest }) => digest === digestIn(imageIn(spec)))) return { ...service, spec };
  const takes = `takes the registry's image in place of ${what}`;
  return recorded === undefined
    ? choose(spec, 'registry-build', `${takes}, although it may be older. To run your own code, deploy with --build`)
    : choose(spec, 'replaced-build', `${takes}, because it has changed since`);
}

/**
 * Pins the spec to the digest that its service runs under the image's name, or else to the digest
 * that another service of the stack runs under that name.
 */
function pinAsInStack(spec: ServiceSpec, present: readonly ApiService[]): ServiceSpec | undefined {
  const own = keepingPin(spec, present.find(({ Spec }) => Spec.Name === spec.Name)?.Spec);
  if (own !== undefined) return own;
  const users = present.filter(({ Spec }) => keepingPin(spec, Spec) !== undefined);
  // A migration keeps the image of a release that was rolled back.
  return keepingPin(spec, (users.find((one) => !isMigration(one, present)) ?? users[0])?.Spec);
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
