import { defined } from '../../lib/defined.ts';
import { isKind, messageOf } from '../../lib/errors.ts';
import { printableLines } from '../../lib/text.ts';
import { describeStayingPin, imageIn, keepingPin, withImage } from '../../model/releases/image-pin.ts';
import { registryOf } from '../../model/services/registry-auth.ts';
import type { Platform, ServiceSpec } from '../../model/spec.ts';
import type { Lookup } from './lookup.ts';

/** Adds the default tag: `nginx` becomes `nginx:latest`. References with a tag or digest stay. */
export function withDefaultTag(image: string): string {
  if (image === '' || image.includes('@')) return image;
  const last = image.slice(image.lastIndexOf('/') + 1);
  return last.includes(':') ? image : `${image}:latest`;
}

const digestPattern = /^sha256:[0-9a-f]{64}$/;

/**
 * Pins the image to the digest that the lookup of its tag has found, and records its platforms. If
 * there is no digest, `warn` is called with the reason. A service that runs the same tag then keeps
 * its digest. For another tag, each node resolves the tag itself.
 */
export function pinImage(spec: ServiceSpec, lookup: Lookup, warn: (text: string) => void): ServiceSpec {
  const { answer, service, login } = lookup;
  const image = imageIn(spec);
  const digest = answer?.Descriptor?.digest ?? '';
  if (answer !== undefined && digest === '') return spec; // `tscluster dev` pulls nothing
  if (answer !== undefined && digestPattern.test(digest)) {
    if (answer.InCluster === true)
      warn(`Using the image ${image} that was pushed to this cluster, not a registry's.\n`);
    return withImage(spec, `${image}@${digest}`, (answer.Platforms ?? []).map(placementPlatform));
  }
  const error = answer === undefined ? lookup.error : new Error('no digest in the answer');
  const repinned = keepingPin(spec, service?.Spec);
  const mayHaveLogin =
    login === undefined && service !== undefined && registryOf(imageIn(service.Spec)) === registryOf(image);
  const consequence =
    repinned === undefined ? unpinnedText(error, mayHaveLogin) : `So ${describeStayingPin(repinned)}.`;
  const advice = mayHaveLogin && isRefusal(error) ? ' To look up a private image, add --with-registry-auth.' : '';
  warn(`WARNING: cannot look up ${image}: ${printableLines(messageOf(error))}\n${consequence}${advice}\n`);
  return repinned ?? spec;
}

/**
 * Whether the lookup has failed, so that `pinImage` leaves the service on the digest that it has.
 */
export function keepsOldDigest(spec: ServiceSpec, { answer, service }: Lookup): boolean {
  return answer === undefined && keepingPin(spec, service?.Spec) !== undefined;
}

/**
 * Says what follows from an image that is not pinned. That is no error: other nodes may have the
 * image already, or reach its registry.
 */
function unpinnedText(error: unknown, mayHaveLogin: boolean): string {
  if (!isRefusal(error)) return 'Each node looks it up by itself, so nodes may run different versions.';
  return mayHaveLogin
    ? "Each node looks it up by itself, with the service's stored login if it has one. Where that fails too, tasks fail."
    : 'Tasks will fail on nodes that do not have the image already.';
}

function isRefusal(error: unknown): boolean {
  return isKind(error, 'not_found') || isKind(error, 'permission_denied') || isKind(error, 'unauthenticated');
}

/**
 * Converts an image's platform for a service's placement. As in Docker, `arm` is not recorded,
 * because the nodes that run it call themselves `armv7l` or `aarch64`.
 */
export function placementPlatform(found: { readonly architecture?: string; readonly os?: string }): Platform {
  const architecture = found.architecture?.toLowerCase() === 'arm' ? '' : (found.architecture ?? '');
  return {
    ...(architecture === '' ? {} : { Architecture: architecture }),
    ...defined({ OS: found.os }),
  };
}
