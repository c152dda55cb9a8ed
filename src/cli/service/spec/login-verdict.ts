/** What a lookup means for the login that a command was given, and for the command itself. */
import {
  hasCredentials,
  isUnusable,
  type Lookup,
  type LookupClient,
  type LookupRequest,
  lookUpImage,
} from '../../../client/images/lookup.ts';
import { messageOf } from '../../../lib/errors.ts';
import { printable } from '../../../lib/text.ts';
import { digestIn, imageIn } from '../../../model/releases/image-pin.ts';
import { registryOf } from '../../../model/services/registry-auth.ts';
import { shownImageName } from '../../../model/values/image-reference.ts';
import type { Context } from '../../context.ts';
import { CliError } from '../../failure.ts';

/** How long a lookup may take that only checks a login. People pin digests to outlast an outage. */
const loginCheckMs = 5_000;

/** The flag with which a command makes no lookup, and so stores a login unchecked. */
type NoLookupFlag = '--no-resolve-image' | '--resolve-image never';

/**
 * Whether a command that pins no tag still needs a lookup, to protect a stored login or to choose
 * between two given ones. `mayAsk` is false if the user wants no lookup. A fallback login is
 * checked even then, because only a lookup tells whether it works.
 */
export function needsLoginCheck({ service, login }: LookupRequest, mayAsk: boolean): boolean {
  if (!hasCredentials(login)) return false;
  return service === undefined ? mayAsk && login.next !== undefined : mayAsk || login.isFallback;
}

/** Makes a lookup that only checks a login. A registry that is slow counts as not answering. */
export async function checkLogin(ctx: Context, request: LookupRequest, shared?: LookupClient): Promise<Lookup> {
  const client = shared ?? (await ctx.client());
  const limit = new AbortController();
  const cancel = ctx.clock.timer(loginCheckMs, () => limit.abort());
  return lookUpImage(client, request, limit.signal).finally(cancel);
}

/**
 * Returns the image name by which to check a login. The tag is preferred, because the managers
 * answer for the digest of a build without asking the registry.
 */
export function nameToCheck(image: string): string {
  return image.replace(/(:[^/@]+)@.*$/, '$1');
}

/**
 * Chooses the login header to write the service with. Undefined means that the service keeps the
 * login that it has.
 */
export function chooseLogin(lookup: Lookup, flag: NoLookupFlag, warn: (text: string) => void): string | undefined {
  const { image, service, login, tries, answer } = lookup;
  const { given, stored, none } = tries;
  if (service !== undefined && stored?.outcome === 'refused' && none?.outcome === 'found') {
    const name = service.Spec.Name;
    const text = `${registryOf(image)} refuses the login that ${name} has stored. ${image} needs none, but nodes pull with it. Run "docker login", and then: tscluster service update --with-registry-auth ${name}`;
    warn(`WARNING: ${printable(text)}\n`);
  }
  if (given === undefined) return login?.isFallback ? undefined : login?.header;
  const isFound = answer !== undefined;
  const isRefused = given.outcome === 'refused' || (given.outcome === 'missing' && isFound);
  // A refused login is stored anyway if the service has no other and the image was not found: the
  // image may be pushed or shared later.
  if (!isRefused || (stored?.outcome === 'absent' && !isFound)) return login?.header;
  const consequence =
    stored?.outcome === 'absent' ? 'the image needs none' : `${service?.Spec.Name} keeps any that it has`;
  warn(
    `WARNING: ${printable(`${describeRefusal(lookup)}. That login is not stored, and ${consequence}.${describeBypass(lookup, flag)}`)}\n`,
  );
  return undefined;
}

/**
 * Ends the command if the registry has refused every login for a repository that the service runs.
 * Going on would leave the old release running, and report success. `wayOn` is called with the
 * running image, and returns the error's advice on how to keep that image.
 */
export function refuseIfLockedOut(lookup: Lookup, flag: NoLookupFlag, wayOn: (running: string) => string): void {
  const { image, service, tries } = lookup;
  const isRefusedByAll =
    tries.given?.outcome === 'refused' && isUnusable(tries.stored) && tries.none?.outcome === 'refused';
  if (service === undefined || !isRefusedByAll) return;
  const running = imageIn(service.Spec);
  if (digestIn(running) === undefined || shownImageName(running).repository !== shownImageName(image).repository)
    return;
  const stored = tries.stored?.outcome === 'refused' ? 'Its stored login is refused too' : 'It has no stored login';
  const lines = [
    `Error: ${describeRefusal(lookup)}.`,
    `${service.Spec.Name} runs an image of that repository. ${stored}, so nothing was changed.${describeBypass(lookup, flag)}`,
    `Renew the login, and run this command again. To keep the running image instead, ${wayOn(running)}`,
  ];
  throw new CliError(lines.map(printable).join('\n'));
}

/**
 * Says how to store a login that only the manager may have been refused with. A fallback login is
 * always checked, so no flag stores it.
 */
function describeBypass({ login, answer }: Lookup, flag: NoLookupFlag): string {
  if (answer !== undefined || login?.isFallback) return '';
  return ` If the registry admits only the workers, add ${flag} to store the login unchecked.`;
}

function describeRefusal({ image, login, tries }: Lookup): string {
  const source = login?.isFallback ? 'DOCKER_AUTH_CONFIG' : '"docker login"';
  return `${registryOf(image)} refuses the login from ${source} for ${image}: ${messageOf(tries.given?.error)}`;
}
