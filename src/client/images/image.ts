import { defined } from '../../lib/defined.ts';
import { isKind, messageOf } from '../../lib/errors.ts';
import { printableLines } from '../../lib/text.ts';
import { keepingPin, keptPinText, withImage } from '../../model/releases/image-pin.ts';
import { registryOf } from '../../model/services/registry-auth.ts';
import type { Platform, ServiceSpec } from '../../model/spec.ts';
import type { Client } from '../client.ts';
import { ConnectionError } from '../errors.ts';

/** `nginx` → `nginx:latest`; references with a tag or digest stay. */
export function withDefaultTag(image: string): string {
  if (image === '' || image.includes('@')) return image;
  const last = image.slice(image.lastIndexOf('/') + 1);
  return last.includes(':') ? image : `${image}:latest`;
}

const digestPattern = /^sha256:[0-9a-f]{64}$/;

/**
 * Pins the image to the current digest of its tag and records its platforms. If the registry does
 * not answer, `warn` gets the reason. Then the service's `current` spec keeps its digest for the
 * same tag. For another tag, each node resolves it itself.
 */
export async function pinImage(
  client: Client,
  spec: ServiceSpec,
  warn: (text: string) => void,
  registryAuth?: string,
  current?: ServiceSpec,
): Promise<ServiceSpec> {
  const image = spec.TaskTemplate.ContainerSpec.Image;
  if (image.includes('@')) return spec;
  try {
    const answer = await client.images.distribution(image, registryAuth);
    const digest = answer.Descriptor?.digest ?? '';
    if (digest === '') return spec; // nothing is pulled there: tscluster dev
    if (!digestPattern.test(digest)) throw new Error(`no digest in the answer`);
    const platforms = (answer.Platforms ?? []).map(placementPlatform);
    if (answer.InCluster === true)
      warn(`Using the image ${image} that was pushed to this cluster, not a registry's.\n`);
    return withImage(spec, `${image}@${digest}`, platforms);
  } catch (error) {
    if (error instanceof ConnectionError) throw error;
    const kept = keepingPin(spec, current);
    const before = current?.TaskTemplate.ContainerSpec.Image;
    const mayHaveLogin = registryAuth === undefined && before !== undefined && registryOf(before) === registryOf(image);
    const consequence = kept === undefined ? unpinnedText(error, mayHaveLogin) : `So ${keptPinText(kept)}.`;
    const advice = mayHaveLogin && isRefusal(error) ? ' To look up a private image, add --with-registry-auth.' : '';
    warn(`WARNING: cannot look up ${image}: ${printableLines(messageOf(error))}\n${consequence}${advice}\n`);
    return kept ?? spec;
  }
}

/** Not an error: other nodes may have the image already, or reach its registry. */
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
 * As in Docker, `arm` is not recorded: the nodes that run it call themselves `armv7l` or `aarch64`.
 */
export function placementPlatform(found: { readonly architecture?: string; readonly os?: string }): Platform {
  const architecture = found.architecture?.toLowerCase() === 'arm' ? '' : (found.architecture ?? '');
  return {
    ...(architecture === '' ? {} : { Architecture: architecture }),
    ...defined({ OS: found.os }),
  };
}
