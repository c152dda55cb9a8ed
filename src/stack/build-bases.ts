/** Which builds of a stack read the image of another. */
import { familiarName, parseImageReference } from '../model/values/image-reference.ts';
import type { Build } from './build.ts';
import type { Pairs } from './file/document.ts';

/**
 * The longest value of an argument. No image has a longer name, and arguments that repeat each
 * other would otherwise grow without end.
 */
const valueCharsMax = 1_000;

/** Lists the builds in `all` whose image `build` names in its Dockerfile, or as a context. */
export function basesOf(build: Build, dockerfile: string, all: readonly Build[]): readonly Build[] {
  const ofContexts = Object.values(build.contexts).flatMap((url) => /^docker-image:\/\/(.+)/.exec(url)?.[1] ?? []);
  const ofText = imagesIn(dockerfile, build.args).filter((name) => !Object.hasOwn(build.contexts, name));
  const read = new Set([...ofContexts, ...ofText].map(comparable));
  return all.filter(
    (other) => other !== build && [other.image, ...other.tags].some((name) => read.has(comparable(name))),
  );
}

/**
 * Lists the images that `FROM`, `COPY --from` and `RUN --mount` name, without the Dockerfile's own
 * stages.
 */
function imagesIn(dockerfile: string, args: Pairs): readonly string[] {
  const values = new Map(Object.entries(args));
  const stages = new Set<string>();
  const images: string[] = [];
  const note = (word: string) => {
    const name = expand(word, values);
    if (!stages.has(name.toLowerCase())) images.push(name);
  };
  for (const [verb = '', ...words] of instructionsOf(dockerfile)) {
    if (/^ARG$/i.test(verb)) {
      for (const [name = '', value] of words.map((word) => word.split(/=(.*)/)))
        if (value !== undefined && !values.has(name)) values.set(name, expand(value, values));
    } else if (/^FROM$/i.test(verb)) {
      const [image = '', , stage = ''] = words.filter((word) => !word.startsWith('--'));
      note(image);
      stages.add(stage.toLowerCase());
    } else {
      for (const image of words.flatMap((word) => /^--(?:mount=(?:.*,)?)?from=([^,]+)/.exec(word)?.[1] ?? []))
        note(image);
    }
  }
  return images;
}

function instructionsOf(dockerfile: string): readonly (readonly string[])[] {
  const lines = dockerfile
    .split('\n')
    .map((line) => line.trimEnd())
    .filter((line) => !/^\s*(#|$)/.test(line));
  return lines
    .join('\n')
    .replaceAll('\\\n', '')
    .split('\n')
    .map((line) => line.trim().split(/\s+/));
}

function expand(word: string, values: ReadonlyMap<string, string>): string {
  const valueOf = (_all: string, plain?: string, braced = '', fallback = '') => values.get(plain ?? braced) || fallback;
  const bare = word.slice(0, valueCharsMax).replace(/["']/g, '');
  return bare.replace(/\$(?:(\w+)|\{(\w+)(?::?-([^}]*))?\})/g, valueOf).slice(0, valueCharsMax);
}

/**
 * Normalizes an image's name for comparison. podman and buildah put `localhost/` before a name
 * without a registry.
 */
function comparable(name: string): string {
  try {
    return familiarName(parseImageReference(name.replace(/^localhost\//, '')));
  } catch {
    return name; // the builder says what is wrong with it
  }
}
