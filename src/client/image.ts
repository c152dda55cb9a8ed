import { defined } from '../lib/defined.ts';
import { isKind, messageOf } from '../lib/errors.ts';
import { printableLines } from '../lib/text.ts';
import type { Platform, ServiceSpec } from '../model/spec.ts';
import type { Client } from './client.ts';
import { ConnectionError } from './errors.ts';

/** `nginx` → `nginx:latest`; references with a tag or digest stay. */
export function withDefaultTag(image: string): string {
  if (image === '' || image.includes('@')) return image;
  const last = image.slice(image.lastIndexOf('/') + 1);
  return last.includes(':') ? image : `${image}:latest`;
}

const digestPattern = /^sha256:[0-9a-f]{64}$/;

/**
 * Pins the image to the current digest of its tag and records its platforms. If the registry does
 * not answer, each node resolves the tag itself, and `warn` gets the reason.
 */
export async function pinImage(
  client: Client,
  spec: ServiceSpec,
  warn: (text: string) => void,
  registryAuth?: string,
): Promise<ServiceSpec> {
  const image = spec.TaskTemplate.ContainerSpec.Image;
  if (image.includes('@')) return spec;
  try {
    const answer = await client.images.distribution(image, registryAuth);
    const digest = answer.Descriptor?.digest ?? '';
    if (digest === '') return spec; // nothing is pulled there: tscluster dev
    if (!digestPattern.test(digest)) throw new Error(`no digest in the answer`);
    const platforms = (answer.Platforms ?? []).map(platform);
    return withImage(spec, `${image}@${digest}`, platforms);
  } catch (error) {
    if (error instanceof ConnectionError) throw error;
    warn(unpinnedWarning(image, error));
    return spec;
  }
}

/** Not an error: other nodes may have the image already, or reach its registry. */
function unpinnedWarning(image: string, error: unknown): string {
  const isRefused = isKind(error, 'not_found') || isKind(error, 'permission_denied');
  const consequence = isRefused
    ? 'Tasks will fail on nodes that do not have the image already.'
    : 'Each node looks it up by itself, so nodes may run different versions.';
  return `WARNING: cannot look up ${image}: ${printableLines(messageOf(error))}\n${consequence}\n`;
}

/**
 * As in Docker, `arm` is not recorded: the nodes that run it call themselves `armv7l` or `aarch64`.
 */
function platform(found: { readonly architecture?: string; readonly os?: string }): Platform {
  const architecture = found.architecture?.toLowerCase() === 'arm' ? '' : (found.architecture ?? '');
  return {
    ...(architecture === '' ? {} : { Architecture: architecture }),
    ...defined({ OS: found.os }),
  };
}

function withImage(spec: ServiceSpec, image: string, platforms: readonly Platform[]): ServiceSpec {
  const { TaskTemplate: task } = spec;
  return {
    ...spec,
    TaskTemplate: {
      ...task,
      ContainerSpec: { ...task.ContainerSpec, Image: image },
      Placement: { ...task.Placement, ...(platforms.length > 0 ? { Platforms: platforms } : {}) },
    },
  };
}
