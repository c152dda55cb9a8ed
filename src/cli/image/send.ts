import type { LocalImage } from '../../client/images/archive.ts';
import { invalid, messageOf } from '../../lib/errors.ts';
import type { ManifestName } from '../../model/messages/cluster-images.ts';
import { familiarRepository, parseImageReference } from '../../model/values/image-reference.ts';
import type { Context } from '../context.ts';
import { humanSize } from '../output/text.ts';

/** Splits an image's name into repository and tag. Errors: `invalid`. */
export function manifestName(name: string): ManifestName {
  try {
    const parsed = parseImageReference(name);
    if (parsed.tag === undefined) throw invalid('it needs a tag');
    return { repository: familiarRepository(parsed), reference: parsed.tag };
  } catch (error) {
    throw invalid(`cannot name an image ${JSON.stringify(name)}: ${messageOf(error)}`);
  }
}

/** Pushes an image, and resolves when a majority of the managers holds it. */
export async function sendImage(ctx: Context, image: LocalImage, name: ManifestName, quiet: boolean): Promise<void> {
  if (!quiet) ctx.stderr.write(`Pushing ${name.repository}\n`);
  const { images } = await ctx.client();
  const pushed = await images.push(image, name, (why) => ctx.stderr.write(`Waiting: ${why}\n`));
  if (!quiet)
    ctx.stderr.write(`Pushed ${pushed.sentLayers} of ${pushed.layers} layers (${humanSize(pushed.sentBytes)})\n`);
}
