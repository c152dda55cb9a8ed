/** The lookup of `service create` and `service update`. */
import { keepsOldDigest, pinImage } from '../../../client/images/image.ts';
import { type Login, lookUpImage } from '../../../client/images/lookup.ts';
import type { ApiService } from '../../../client/index.ts';
import { digestIn, imageIn } from '../../../model/releases/image-pin.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { Context } from '../../context.ts';
import { checkLogin, chooseLogin, nameToCheck, needsLoginCheck, refuseIfLockedOut } from './login-verdict.ts';

interface Request {
  /** Absent: the command creates the service. */
  readonly service?: ApiService;
  readonly login: Login | undefined;
  /** Whether the command names the image. */
  readonly hasImage: boolean;
  /** False with `--no-resolve-image`. */
  readonly mayAsk: boolean;
}

export interface Resolved {
  readonly spec: ServiceSpec;
  /** The login to store with the spec. */
  readonly auth: string | undefined;
  /** The lookup has failed, so the service keeps a digest that its tag may have left. */
  readonly mayBeOutdated?: boolean;
}

/** Pins the tag that the command names, and checks the given login. */
export async function resolveImage(ctx: Context, spec: ServiceSpec, request: Request): Promise<Resolved> {
  const { service, login, hasImage, mayAsk } = request;
  const asked = { image: nameToCheck(imageIn(spec)), service, login };
  const pins = hasImage && mayAsk && digestIn(imageIn(spec)) === undefined;
  if (!pins && !needsLoginCheck(asked, mayAsk)) return { spec, auth: login?.header };
  const lookup = await (pins ? lookUpImage(await ctx.client(), asked) : checkLogin(ctx, asked));
  const flags = hasImage ? '--image and --with-registry-auth' : '--with-registry-auth';
  if (mayAsk) refuseIfLockedOut(lookup, '--no-resolve-image', () => `leave out ${flags}.`);
  const warn = (text: string) => ctx.stderr.write(text);
  return {
    spec: pins ? pinImage(spec, lookup, warn) : spec,
    auth: chooseLogin(lookup, '--no-resolve-image', warn),
    mayBeOutdated: pins && keepsOldDigest(spec, lookup),
  };
}
