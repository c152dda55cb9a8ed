/** What a service gets when the tag in its unchanged `image` leads to another image. Pure. */

import { printable } from '../../lib/text.ts';
import type { ApiService } from '../../model/messages/api-types.ts';
import { digestIn, keepingPin, tagOf, withImage } from '../../model/releases/image-pin.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { StackFile } from '../file/document.ts';
import { PathError } from '../file/location.ts';
import { imageLabel } from '../names.ts';
import { isMigration } from './last-deploy.ts';

/** Whether the user wants the tag's new image, or the one that runs. */
export type TagAnswer = 'take' | 'keep';

/**
 * Finds the user's answer for a service: `--resolve-image`, or else its `pull_policy`, or else that
 * of another service with the same image. Under Compose they share the pulled image too, and a
 * migration must not run ahead of its application.
 */
export function findTagAnswer(
  { services }: StackFile,
  key: string,
  resolveImage: string | undefined,
): TagAnswer | undefined {
  if (resolveImage !== undefined) return resolveImage === 'always' ? 'take' : 'keep';
  const { image = '', pull_policy: own } = services[key] ?? {};
  const others = Object.values(services)
    .filter((one) => one.pull_policy !== undefined && tagOf(one.image ?? '') === tagOf(image))
    .flatMap((one) => readPolicy(one.pull_policy) ?? []);
  return readPolicy(own) ?? (others.includes('take') ? 'take' : others[0]);
}

/** Reads a `pull_policy`. One with a period, such as `daily`, pulls at each deploy. */
function readPolicy(policy = ''): TagAnswer | undefined {
  if (policy === '' || policy === 'build') return undefined;
  return ['missing', 'if_not_present', 'never'].includes(policy) ? 'keep' : 'take';
}

/**
 * Pins a planned spec to what its `image` has meant so far. For a new service, that is what the
 * stack's other services run. Returns undefined if the line has changed, or names a digest.
 */
export function pinAsBefore(planned: ServiceSpec, present: readonly ApiService[]): ServiceSpec | undefined {
  const written = planned.Labels[imageLabel] ?? '';
  const spec = withImage(planned, written);
  const running = present.find(({ Spec }) => Spec.Name === spec.Name)?.Spec;
  if (running === undefined) return pinAsInStack(spec, present);
  // `wiki` and `wiki:latest` are the same line.
  const last = running.Labels[imageLabel] ?? '';
  return digestIn(last) === undefined && tagOf(last) === tagOf(written) ? keepingPin(spec, running) : undefined;
}

/**
 * Pins the spec to the digest that its service runs under the image's name, or else to the digest
 * that another service of the stack runs under that name.
 */
export function pinAsInStack(spec: ServiceSpec, present: readonly ApiService[]): ServiceSpec | undefined {
  const own = keepingPin(spec, present.find(({ Spec }) => Spec.Name === spec.Name)?.Spec);
  if (own !== undefined) return own;
  const users = present.filter(({ Spec }) => keepingPin(spec, Spec) !== undefined);
  // A migration keeps the image of a release that was rolled back.
  return keepingPin(spec, (users.find((one) => !isMigration(one, present)) ?? users[0])?.Spec);
}

/**
 * Makes the refusal of a service that would get `other` unasked. It does not offer
 * `--resolve-image always`, which would upgrade the stack's databases too.
 */
export function refuseOtherImage(key: string, other: string, advice: string): PathError {
  const lines = [
    ` is unchanged, but would now bring ${other}. Nothing was changed. ${advice}, or give ${key} one of these lines:`,
    '      pull_policy: missing  # keeps the image that runs',
    '      pull_policy: always   # takes the other one, now and at each later deploy',
    '    To keep all images this time, deploy with --resolve-image changed',
  ];
  return new PathError(['services', key, 'image'], lines.map(printable).join('\n'));
}
